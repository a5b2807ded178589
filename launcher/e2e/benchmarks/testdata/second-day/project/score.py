import sys
import zlib

with open(sys.argv[1], "rb") as data, open(sys.argv[2], "w") as score:
    print(zlib.crc32(data.read()), file=score)
