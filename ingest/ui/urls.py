"""URL routes of the pages."""

from django.conf import settings
from django.contrib.auth.views import LogoutView
from django.urls import path

from ingest.ui import dependencies, endpoint, home, incidents, libraries, reports, service, sign_in, views

urlpatterns = [
    path("", home.home, name="home"),
    path("aside", home.aside, name="put-aside"),
    path("explore", views.explore, name="explore"),
    path("graph", views.graph, name="graph"),
    path("overview", home.overview, name="overview"),
    path("service", service.service, name="service"),
    path("destinations", dependencies.destinations, name="destinations"),
    path("incidents", incidents.incidents, name="incidents"),
    path("endpoint", endpoint.endpoint, name="endpoint"),
    path("libraries", libraries.libraries, name="libraries"),
    path("report", reports.report, name="report-page"),
    path("report/diff", reports.comparison, name="comparison-page"),
    path("alerts", views.alerts, name="alerts"),
    path("diff", views.diff, name="diff-page"),
    path("upload", views.upload, name="upload-page"),
    path("inbox", views.inbox, name="inbox"),
    path("ring", views.ring, name="ring"),
    path("start", views.start, name="start"),
    path("status", views.status, name="status"),
    path("tokens", views.tokens, name="tokens-page"),
    path("limits", views.limits, name="limits-page"),
    path("accounts/login/", sign_in.SignInView.as_view(), name="login"),
    path("accounts/password/", sign_in.PasswordView.as_view(), name="password"),
    path("accounts/logout/", LogoutView.as_view(next_page=settings.LOGOUT_REDIRECT_URL or "home"), name="logout"),
]
