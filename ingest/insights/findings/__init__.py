"""The findings on the home page: slower releases, memory growth, unusual load, stopped senders and server problems."""
