import os
import subprocess

subprocess.run(["phlare", "dump", "--full", "--json", str(os.getpid())], check=True)
