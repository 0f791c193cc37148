"""Trains a small model under PyTorch's profiler; writes the trace, and prints key_averages in nanoseconds."""

import json
import sys
import time

import torch
from torch.profiler import ProfilerActivity, profile, record_function

model = torch.nn.Sequential(torch.nn.Linear(256, 512), torch.nn.GELU(), torch.nn.Linear(512, 8))
optimizer = torch.optim.SGD(model.parameters(), lr=0.01)
with profile(activities=[ProfilerActivity.CPU], with_stack=sys.argv[1] == "stacks") as profiler:
    for _ in range(5):
        with record_function("load_batch"):
            time.sleep(0.004)
            batch = torch.randn(256, 256)
        with record_function("forward_pass"):
            loss = model(batch).square().mean()
        loss.backward()
        optimizer.step()
profiler.export_chrome_trace("profile")
averages = profiler.key_averages()
print(json.dumps({one.key: (1000 * one.self_cpu_time_total, 1000 * one.cpu_time_total) for one in averages}))
