"""Checks the settings of a bucket in Azure Blob Storage."""

from importlib.util import find_spec

from phlareweb.server.config.env import Problem, ProblemId


def azure_problems(connection_string: str, s3_bucket: str) -> list[Problem]:
    """Return the reasons why the Azure container cannot be used. They never contain the connection string."""
    variable, problems = "PHLARE_AZURE_CONTAINER", []
    if s3_bucket:
        problems.append((f"{variable} and PHLARE_S3_BUCKET are both set.", "Unset one of them."))
    parts = [part.partition("=") for part in connection_string.rstrip(";").split(";")]
    if not all(name and equals for name, equals, _ in parts):
        problems.append(
            (
                f"{variable} is set, but PHLARE_AZURE_CONNECTION_STRING is missing or malformed.",
                "Copy the connection string of the storage account, or of a shared access signature.",
            )
        )
    if not all(map(find_spec, ("azure", "azure.storage", "azure.storage.blob"))):
        hint = "Install the server with its extra [azure]."
        problems.append((f"{variable} is set, but Azure's client is not installed.", hint))
    return [Problem(ProblemId.CONFLICT, variable, message, hint) for message, hint in problems]
