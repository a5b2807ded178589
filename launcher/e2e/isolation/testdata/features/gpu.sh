# A container with a GPU gets the host's driver. Another library stands in for it.
[ -n "$IMAGE" ] || skip 'needs an image'
mkdir driver
cp /usr/lib/"$(uname -m)"-linux-gnu/libz.so.1 driver/libcuda.so.1
printf '#!/bin/sh\ncase $1 in *name) echo "0, GPU-a, NVIDIA A100" ;; esac\n' >driver/nvidia-smi
chmod +x driver/nvidia-smi
export PATH=$PWD/driver:$PATH LD_LIBRARY_PATH=$PWD/driver CUDA_VISIBLE_DEVICES=0
if [ "$DRIVER" = vm ]; then
	refused 'GPUs\|--gpus' run $FLAGS --site local: --dir none --gpus 1 true
	exit
fi
zorilla run $FLAGS --site local: --dir none --gpus 1 python3 -c 'import ctypes, os; ctypes.CDLL("libcuda.so.1"); os.system("nvidia-smi name")' | grep A100
zorilla run $FLAGS --site local: --dir none sh -c '! command -v nvidia-smi'
