import torch
import torch.distributed as dist

dist.init_process_group("gloo")
numbers = torch.full((8_000_000,), dist.get_rank() + 1.0)  # 32 MB
dist.all_reduce(numbers)
print(int(numbers.min()), int(numbers.max()))
dist.barrier()
dist.destroy_process_group()
