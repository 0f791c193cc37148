"""``phlareweb up``: the supervisor that runs all processes on one machine."""
