"""All HTTP and gRPC endpoints, one package per protocol. README.md in this folder describes them."""
