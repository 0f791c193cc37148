"""What Connect, gRPC and gRPC-Web share: method dispatch, codecs and errors."""
