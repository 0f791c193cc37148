import work

from phlareweb import agent

print(agent.start())
with agent.labelled(step="import"):
    work.burn()
