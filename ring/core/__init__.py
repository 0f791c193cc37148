"""Pure ring logic: tokens, replica sets, quorums, zones, shuffle sharding and the lifecycle state machine."""
