"""Pretends to train a model: prints its progress, draws its loss curve, and ends with a line of JSON."""

import json
import math
import random
import struct
import sys
import time
import zlib

lr, width, optimizer, seed = float(sys.argv[1]), int(sys.argv[2]), sys.argv[3], int(sys.argv[4])
random.seed(" ".join(sys.argv))
weights = b"x" * (width * 80_000)
best_lr = {"adam": 1e-3, "rmsprop": 6e-4, "sgd": 1e-2}[optimizer]
floor = 0.16 + 0.075 * math.log10(lr / best_lr) ** 2 + 9 / width + (0 if optimizer == "adam" else 0.06)
curve = []
for epoch in range(1, 21):
    time.sleep(0.04 + width / 5000 + random.random() * 0.04)
    curve.append(floor * random.gauss(1, 0.04) + 1.6 * math.exp(-epoch / 3.5))
    print(f"epoch {epoch:2}/20  loss {curve[-1]:.4f}", flush=True)
    if lr > 0.02 and optimizer == "rmsprop" and epoch > 3 + 2 * seed:
        raise FloatingPointError(f"loss is NaN in epoch {epoch}")
if (width, seed, optimizer) == (512, 2, "sgd") and lr < 5e-4:
    raise FileNotFoundError("data/shard-0007.npz")

columns, rows = 480, 220
pixels = [bytearray(b"\xff" * 3 * columns) for _ in range(rows)]
for step in range(3 * (columns - 40)):
    at = step / (3 * (columns - 40)) * (len(curve) - 1)
    loss = curve[int(at)] + (curve[int(at) + 1] - curve[int(at)]) * (at % 1)
    x, y = 20 + step // 3, rows - 20 - int(loss / max(curve) * (rows - 40))
    pixels[rows - 20][3 * x : 3 * x + 3] = b"\xbb\xbb\xbb"
    for row in pixels[y : y + 2]:
        row[3 * x : 3 * x + 6] = b"\x00\x72\xb2" * 2


def chunk(kind, data):
    return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))


with open("loss.png", "wb") as png:
    png.write(b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", struct.pack(">IIBBBBB", columns, rows, 8, 2, 0, 0, 0)))
    png.write(chunk(b"IDAT", zlib.compress(b"".join(b"\0" + row for row in pixels))) + chunk(b"IEND", b""))
with open("history.csv", "w") as history:
    history.writelines(f"{epoch},{loss}\n" for epoch, loss in enumerate(curve, 1))
print(json.dumps({"loss": round(curve[-1], 4), "accuracy": round(math.exp(-curve[-1] / 2.6), 4)}))
