"""What the API, the pages and the commands do with a process's objects, where one use case is not enough."""
