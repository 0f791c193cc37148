"""The push inbox: the outcome of each tenant's recent pushes, and known problems of the agents that sent them."""
