"""The root URL configuration. Patterns are matched in order, so the API, which gets the most requests, comes first."""

from django.contrib import admin
from django.urls import include, path

admin.autodiscover()

urlpatterns = [
    path("", include("ingest.api.urls")),
    path("admin/", admin.site.urls),
    path("", include("ingest.ui.urls")),
]
