"""Each Dask worker holds a result. When one has died, its result is computed again."""
import time

from distributed import Client, wait

client = Client()
client.wait_for_workers(2)
parts = [client.submit(pow, 2, i, workers=[w], allow_other_workers=True) for i, w in enumerate(client.nthreads())]
wait(parts)
print("ready", flush=True)
while len(client.nthreads()) == 2:
    time.sleep(0.5)
print(client.submit(sum, parts).result())
