"""Runs "/bin/echo N" with TaskVine, writes the outputs to the file "out", and prints the time.

Usage: vine.py TASKS CORES. The time excludes the start of the manager and the worker.
"""

import subprocess
import sys
import time

import ndcctools.taskvine as vine


def run(manager, count):
    for n in range(1, count + 1):
        task = vine.Task(f"/bin/echo {n}")
        task.set_cores(1)  # otherwise a task takes the whole worker
        manager.submit(task)
    outputs = []
    while not manager.empty():
        task = manager.wait(5)
        if task and not task.successful():
            sys.exit(f"{task.command}: {task.result}, exit code {task.exit_code}")
        if task:
            outputs.append(task.std_output)
    return outputs


def main():
    tasks, cores = sys.argv[1:]
    manager = vine.Manager(port=0)  # a manager without a name does not report to the catalog server
    command = ["vine_worker", "--cores", cores, "--workdir", "worker", "127.0.0.1", str(manager.port)]
    with subprocess.Popen(command, stdout=sys.stderr) as worker:
        try:
            run(manager, int(cores))
            began = time.perf_counter()
            with open("out", "w") as out:
                out.writelines(run(manager, int(tasks)))
            print(f"{time.perf_counter() - began:f}s")
        finally:
            worker.terminate()


if __name__ == "__main__":
    main()
