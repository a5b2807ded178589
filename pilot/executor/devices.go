package executor

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// driverDir is the directory of a container with the host's GPU driver.
const driverDir = "/.zorilla/driver"

// exposeDevices gives an isolated worker with GPUs their device files. A container also gets NVIDIA's driver libraries,
// whose version must match the host's kernel. AMD's libraries belong to the image.
func exposeDevices(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	if len(w.gpus) == 0 || l.plan.Root.HasKernel() {
		return nil, nil
	}

	reserved := l.x.gpus.devices(w.gpus)
	if l.plan.IsSandboxed() {
		devices, err := deviceFiles(reserved, l.plan.Mounts.Anonymous)
		if err != nil {
			return nil, unfit(err)
		}
		for _, device := range devices {
			l.expose(device, readWrite)
		}
	}
	if !l.plan.Root.IsImage() || !gpu.HasNVIDIA(reserved) {
		return nil, nil
	}

	login, err := l.x.Environment.get(ctx)
	if err != nil {
		return nil, err
	}
	files := nvidiaDriver(login)
	if len(files) == 0 {
		l.warn("the host has no libcuda.so.1, so the container got no GPU driver")
		return nil, nil
	}
	for _, file := range files {
		l.mount(mountns.Bind{Path: filepath.Join(driverDir, filepath.Base(file)), Real: realPath(file), ReadOnly: true})
	}
	l.spec.Env = install.Environ(l.spec.Env, []string{
		"PATH={PATH}:" + driverDir,
		"LD_LIBRARY_PATH+={LD_LIBRARY_PATH}:" + driverDir,
		"LD_LIBRARY_PATH?=" + driverDir,
	})
	return nil, nil
}

// nvidiaDriver returns the libraries and tools of the host's NVIDIA driver, or nil if the environment has none.
func nvidiaDriver(env []string) (files []string) {
	cuda := native.NewLoader("/", valueOf(env, "LD_LIBRARY_PATH")).Find("libcuda.so.1")
	if cuda == "" {
		return nil
	}

	entries, _ := os.ReadDir(filepath.Dir(cuda)) // the loader has just read a file there
	for _, e := range entries {
		isDriver := func(prefix string) bool { return strings.HasPrefix(e.Name(), prefix) }
		file := filepath.Join(filepath.Dir(cuda), e.Name())
		if _, err := os.Stat(file); err == nil && slices.ContainsFunc([]string{"libcuda.so", "libcudadebugger.so", "libnvidia-", "libnvcuvid.so", "libnvoptix.so"}, isDriver) {
			files = append(files, file)
		}
	}

	if smi, err := runtimes.FindProgram("nvidia-smi", valueOf(env, "PATH")); err == nil {
		files = append(files, smi)
	}
	return files
}

// errSharedDevice reports a GPU that has no device file of its own, such as one of AMD or a MIG instance.
var errSharedDevice = errors.New("the host's owner allows only whole NVIDIA cards")

// deviceFiles returns the device files of all GPUs. If only is set, it returns those of the reserved GPUs, and those
// that all NVIDIA GPUs need.
func deviceFiles(reserved []gpu.Device, only bool) ([]string, error) {
	if !only {
		devices, _ := filepath.Glob("/dev/nvidia*") // the pattern is valid
		return append(devices, "/dev/kfd", "/dev/dri"), nil
	}

	devices := []string{"/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools"}
	for _, d := range reserved {
		if d.File == "" {
			return nil, errSharedDevice
		}
		devices = append(devices, d.File)
	}
	return devices, nil
}
