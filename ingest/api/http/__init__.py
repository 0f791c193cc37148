"""What all HTTP endpoints share: bounded request bodies, multipart forms, compression, JSON and error responses."""
