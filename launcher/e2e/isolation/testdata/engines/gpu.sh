# A container with a GPU gets the host's driver, for which install-engine.sh has created stand-ins.
echo "setup = 'export PATH=/opt/driver:\$PATH LD_LIBRARY_PATH=/opt/driver CUDA_VISIBLE_DEVICES=0'" >>"$XDG_CONFIG_HOME/zorilla/sites.toml"
zorilla run $FLAGS --gpus 1 sh -c 'ls $LD_LIBRARY_PATH/libcuda.so.1 && head -c 1 /dev/nvidia0 && nvidia-smi name' | grep -a A100
