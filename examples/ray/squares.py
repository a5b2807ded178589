import os
import time

import ray

ray.init()  # the head's address is in the environment
deadline = time.time() + 120
while len(ray.nodes()) < int(os.environ["ZORILLA_SIZE"]) and time.time() < deadline:
    time.sleep(0.5)
nodes = [node["NodeManagerAddress"] for node in ray.nodes()]


@ray.remote
def squares(start, step):
    return [n * n for n in range(start, 100_000, step)]


parts = [squares.options(resources={f"node:{node}": 0.01}).remote(i, len(nodes)) for i, node in enumerate(nodes)]
print(sum(map(sum, ray.get(parts))), "from", len(nodes), "workers")
