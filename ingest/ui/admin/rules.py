"""Admin pages for rule groups, which are edited as Prometheus rule YAML."""

from typing import Any

from django import forms
from django.core.exceptions import ValidationError
from django.db.models import QuerySet
from django.http import HttpRequest
from unfold.widgets import UnfoldAdminTextareaWidget

from ingest.adapters.alerting.rule_records import decode_group, delete_groups, save_groups
from ingest.alerting.rules.groups import InvalidRulesError, group_document, parse_group, parse_groups, yaml_text
from ingest.models import RuleGroup
from ingest.ui.admin.base import Confirmation, EditableAdmin, actor_of, require_confirmation
from ingest.ui.admin.filters import TenantNameFilter
from ingest.ui.admin.new_tenants import check_tenants

_EXAMPLE = """name: checkout
interval: 1m
rules:
  - alert: SlowTaxes
    expr: profile_function_share{function="load_tax_rate"} > 0.2
    for: 5m
"""


class RuleGroupForm(forms.ModelForm):
    """Edits a rule group as YAML."""

    text = forms.CharField(
        label="Rules",
        widget=UnfoldAdminTextareaWidget(attrs={"rows": 30, "spellcheck": "false"}),
        help_text="A Prometheus rule file, or one group of such a file.",
    )

    class Meta:
        model = RuleGroup
        fields = ("tenant", "namespace")

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        is_new = not self.instance.definition
        self.initial.setdefault("text", _EXAMPLE if is_new else yaml_text(group_document(decode_group(self.instance))))

    def clean_text(self) -> Any:
        """Parse the YAML into rule groups. When an existing group is edited, the YAML must define only that group."""
        text = self.cleaned_data["text"]
        try:
            groups = (parse_group(text),) if self.instance.pk else parse_groups(text)
        except InvalidRulesError as error:
            raise ValidationError(str(error)) from error
        if self.instance.pk and groups[0].name != self.instance.name:
            raise ValidationError(
                f"The group's name must stay {self.instance.name}. To use another name, add a new group."
            )
        return groups


class RuleGroupAdmin(EditableAdmin):
    """The admin for rule groups."""

    effect_note = "Workers evaluate new rules within seconds. The Alerts page shows the results."
    form = RuleGroupForm
    fields = ("tenant", "namespace", "text")
    list_display = ("name", "namespace", "tenant", "rules")
    list_filter = (TenantNameFilter,)
    list_filter_submit = True
    list_per_page = 50
    search_fields = ("tenant", "namespace", "name")

    def rules(self, row: RuleGroup) -> str:
        """Return the names of the rules."""
        return ", ".join(rule.name for rule in decode_group(row).rules)

    def get_queryset(self, request: HttpRequest) -> QuerySet[RuleGroup]:
        """Exclude deleted groups whose alerts are still being resolved."""
        return super().get_queryset(request).exclude(definition="")

    def get_readonly_fields(self, request: HttpRequest, obj: RuleGroup | None = None) -> tuple[str, ...]:
        """The tenant and namespace of an existing group cannot be changed."""
        return () if obj is None else ("tenant", "namespace")

    def save_model(self, request: HttpRequest, obj: RuleGroup, form: Any, change: bool) -> None:
        """Save all rule groups in the form. The admin's log entry and redirect then refer to the first group."""
        groups = form.cleaned_data["text"]
        if not change:
            check_tenants(request, [obj.tenant])
            self._check_replacements(request, obj, [group.name for group in groups])
        save_groups(obj.tenant, obj.namespace, groups, actor_of(request))
        saved = RuleGroup.objects.get(tenant=obj.tenant, namespace=obj.namespace, name=groups[0].name)
        obj.pk, obj.name, obj.definition = saved.pk, saved.name, saved.definition

    def _check_replacements(self, request: HttpRequest, new: RuleGroup, names: list[str]) -> None:
        """Abort adding groups that exist already, unless the user has confirmed replacing them."""
        rows = self.get_queryset(request).filter(tenant=new.tenant, namespace=new.namespace, name__in=names)
        replaced = [f"{row.name}: {self.rules(row) or 'no rules'}" for row in rows]
        if replaced:
            consequence = "These groups exist already. Their present rules are lost."
            needed = Confirmation("Replace rule groups?", consequence, replaced, facts=[row.definition for row in rows])
            require_confirmation(request, "replacement", lambda: needed)

    def delete_model(self, request: HttpRequest, obj: RuleGroup) -> None:
        """Delete the group. Receivers are notified that its alerts are resolved."""
        delete_groups(obj.tenant, obj.namespace, obj.name, actor_of(request))

    def delete_queryset(self, request: HttpRequest, queryset: QuerySet[RuleGroup]) -> None:
        """Delete the selected groups."""
        for row in queryset:
            self.delete_model(request, row)
