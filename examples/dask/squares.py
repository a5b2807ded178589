import os

from distributed import Client

client = Client()  # the scheduler's address is in the environment
client.wait_for_workers(int(os.environ["ZORILLA_SIZE"]))
workers = list(client.nthreads())


def squares(start, step):
    return [n * n for n in range(start, 100_000, step)]


parts = [client.submit(squares, i, len(workers), workers=[w]) for i, w in enumerate(workers)]
total = client.submit(lambda lists: sum(map(sum, lists)), parts)  # Dask sends the parts directly between workers
print(total.result(), "from", len(workers), "workers")
