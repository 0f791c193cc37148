"""The text of ``phlareweb --help``: our commands by task. Django's own help would list its development commands."""

COMMANDS = {
    "Get started": {
        "up": "Start the server on this machine",
        "demo": "Push recorded profiles of a small shop",
        "phlare": "Run a command of the client, such as top or doctor",
    },
    "Manage users and tenants": {
        "createsuperuser": "Create the first account",
        "changepassword": "Set a user's password",
        "tokens": "Create, list and revoke API tokens",
        "tenant": "Show and change a tenant's limits and retention",
    },
    "Set up alerts": {
        "rules": "Load and list rules, and test receivers",
        "alertmanagers": "Run the tenants' Alertmanagers in a cluster",
    },
    "Protect and delete data": {
        "backup": "Copy all data and keys to a folder",
        "restore": "Restore a backup into an empty installation",
        "verify": "Check the checksums of all blocks",
        "deletions": "Delete profiles by selector and time",
        "retention": "Preview what retention will delete",
        "import_metrics": "Import Prometheus blocks or OpenMetrics files",
    },
    "Inspect and repair": {
        "ring": "Show the ingesters, or act on one",
        "queues": "Show, reroute or purge the ingesters' queues",
        "flush": "Upload everything that the ingesters hold",
        "compaction": "Show, run or retry compaction jobs",
        "catalogue": "List the blocks, or rebuild the list from the bucket",
        "installation": "Check that the database and the bucket belong together",
        "shell": "Open a Python shell on the running server's data",
    },
    "Install or upgrade a cluster": {
        "migrate": "Bring the database up to date",
        "compile_kernels": "Compile the numeric kernels ahead of the first start",
        "collect_static": "Prepare the pages' static files",
    },
}


def help_text() -> str:
    """Return the usage line and the commands."""
    width = max(len(name) for commands in COMMANDS.values() for name in commands)
    sections = (
        "\n".join([f"{task}:", *(f"  {name:{width}}  {summary}" for name, summary in commands.items())])
        for task, commands in COMMANDS.items()
    )
    return "\n\n".join(
        [
            "Usage: phlareweb COMMAND [OPTIONS]",
            *sections,
            "`phlareweb COMMAND --help` describes a command. `phlareweb help --commands` also lists Django's.",
        ]
    )
