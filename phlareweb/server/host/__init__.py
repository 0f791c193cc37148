"""What the server's processes need from their machine before Django starts."""
