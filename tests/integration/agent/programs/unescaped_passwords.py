"""Passwords that break a URL. Every part that could be taken for a host contains ``zq``."""

from random import Random

#: With these variables, the resolvers of glibc and of gRPC fail without sending a query.
NO_DNS = {"RES_OPTIONS": "attempts:0", "GRPC_DNS_RESOLVER": "native"}


def passwords():
    random = Random(1)
    yield from ("P@zq#1", "P@zq?", "P@zq/1", "P@zq.example:81/", "12/zq", "P@zq,zq/")
    for _ in range(12):
        yield "".join(random.choice("@@@/?#:.") + f"zq{random.randrange(3)}" for _ in range(3))
