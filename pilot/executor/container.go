package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// defaultPath is the PATH of a container whose image sets none.
const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// enterContainer makes the job's container image the root directory of the worker's processes.
func enterContainer(ctx context.Context, l *launch) (func(), error) {
	if l.imageKind() != wire.ImageContainer {
		return nil, nil
	}
	for _, name := range []string{"/etc/resolv.conf", "/etc/hosts", "/etc/localtime"} {
		if real, err := filepath.EvalSymlinks(name); err == nil {
			l.mount(mountns.Bind{Path: name, Real: real, ReadOnly: true})
		}
	}
	overlay, err := probeContainer(ctx, l.image.dir)
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case l.entry.Sandbox == wire.SandboxLandlock:
		return nil, unfit(hint.Errorf(errors.New("this host forbids user namespaces, so it cannot run an image in a sandbox"),
			"remove --sandbox to use the host's container engine"))
	case err != nil && l.entry.Sandbox != "": // a container of the host's engine is no sandbox
		return nil, unfit(fmt.Errorf("cannot run the image in a sandbox: %w", err))
	case err != nil:
		return nil, useHostEngine(ctx, l, err)
	}
	l.entry.Image = realPath(l.image.dir)
	l.entry.Overlay = overlay
	if l.entry.Sandbox == "" {
		l.entry.System = []mountns.Bind{{Path: "/sys", Real: "/sys"}}
	}
	if !overlay {
		l.warn(hint.Add("the image has no writable layer on this host, because that needs overlayfs in a user namespace (Linux 5.11)",
			"write only to the working directory and to /tmp"))
	}
	return nil, nil
}

// probeContainer reports whether this host can give an image a writable layer. It returns an error if it cannot run
// the image at all. The version of Linux would be a poor guide, because distributions backport features.
func probeContainer(ctx context.Context, image string) (overlay bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for _, overlay := range []bool{true, false} {
		_, err = enter.Spec{Image: realPath(image), Overlay: overlay}.Locate(ctx, "/", nil, "sh")
		if err == nil || errors.Is(err, exec.ErrNotFound) {
			return overlay, nil
		}
	}
	return false, err
}

// readImageEnvironment determines the variables that a container image sets.
func readImageEnvironment(ctx context.Context, l *launch) (func(), error) {
	if l.imageKind() != wire.ImageContainer {
		return nil, nil
	}
	l.imageEnv = mergeEnv([]string{defaultPath}, l.image.env)
	if len(l.image.envScripts) == 0 {
		return nil, nil
	}
	// The scripts may read the other variables. Not every image has a version of env with the option -0.
	const script = `for script do . "$script" >&2; done; PATH=$PATH:/usr/bin:/bin; cat=$(command -v cat); PATH=${PATH%:/usr/bin:/bin}; exec "$cat" /proc/self/environ`
	env, err := l.baseEnvironment(ctx)
	if err != nil {
		return nil, err
	}
	variables, err := l.readEnvironment(ctx, slices.Concat([]string{"/bin/sh", "-c", script, "sh"}, l.image.envScripts), env)
	if err != nil {
		return nil, unfit(fmt.Errorf("run the image's environment scripts: %w", err))
	}
	l.imageEnv = variables
	return nil, nil
}

// forImage returns the variables of the login environment that a worker in an image gets. It omits those that refer
// to the host's files, which the image does not have.
func forImage(login []string) []string {
	return slices.DeleteFunc(login, func(kv string) bool {
		name, value, _ := strings.Cut(kv, "=")
		return strings.HasPrefix(strings.TrimLeft(value, ":"), "/") || slices.Contains(softwareVariables, name) ||
			strings.HasPrefix(name, "BASH_FUNC_") || strings.HasPrefix(name, "LD_")
	})
}

// withEntryPoint replaces [wire.EntryPoint] in argv as "docker run" does: further arguments replace the image's
// default command.
func (i *jobImage) withEntryPoint(argv []string) ([]string, error) {
	if i == nil || argv[0] != wire.EntryPoint {
		return argv, nil
	}
	args := argv[1:]
	if len(args) == 0 {
		args = i.cmd
	}
	if len(i.entrypoint)+len(args) == 0 {
		return nil, unfit(hint.Errorf(errors.New("the image has no entry point"), "add a command after the flags"))
	}
	return slices.Concat(i.entrypoint, args), nil
}

// driverDir is the directory of a container with the host's GPU driver.
const driverDir = "/.zorilla/driver"

// exposeDevices gives an isolated worker with GPUs their device files. A container also gets NVIDIA's driver libraries,
// whose version must match the host's kernel. AMD's libraries belong to the image.
func exposeDevices(ctx context.Context, l *launch) (func(), error) {
	if len(l.gpus) == 0 || !l.isolated() || l.machine != nil {
		return nil, nil
	}
	if l.x.Guest != nil {
		if err := l.exposeGuestDevices(); err != nil {
			return nil, err
		}
	} else if l.entry.Sandbox != "" {
		devices, _ := filepath.Glob("/dev/nvidia*")
		for _, device := range append(devices, "/dev/kfd", "/dev/dri") {
			l.expose(device, readWrite)
		}
	}
	if l.imageKind() != wire.ImageContainer || l.x.GPUs[l.gpus[0]].CUDA == "" {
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
