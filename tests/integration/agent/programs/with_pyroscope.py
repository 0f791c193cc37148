"""Starts the agent of Pyroscope, as a program does at its top, and has it send the rest when the program ends."""

import atexit
import os

import pyroscope

pyroscope.configure(application_name=os.environ["PYROSCOPE_NAME"], server_address=os.environ["PYROSCOPE_URL"])
atexit.register(pyroscope.shutdown)
