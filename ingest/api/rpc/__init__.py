"""Code shared by Connect, gRPC and gRPC-Web: method dispatch, codecs and errors."""
