package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// On a guest the launcher is hostile. It chooses every field of the program, every file of the job and every step of
// an installation. This file has the rules that protect the guest's owner. TestGuestFields lists each field with
// the rule that covers it.

// A guestRefusal is the error for a feature that a guest does not provide. Its text names the feature.
type guestRefusal string

func (r guestRefusal) Error() string { return "a guest does not allow " + string(r) }

// The features that a guest refuses.
const (
	refusedBinds       guestRefusal = "--bind or --container-mounts"
	refusedNetwork     guestRefusal = "--allow-network"
	refusedHostNetwork guestRefusal = "workers on its host's network"
	refusedOnce        guestRefusal = "MPI jobs, or job scripts for several hosts"
	refusedMachine     guestRefusal = "virtual machines"
	refusedInPlace     guestRefusal = "packages that are used in place on its host"
	refusedEngine      guestRefusal = "images without a sandbox that has namespaces"
	refusedSubmitPaths guestRefusal = "jobs of zorilla slurm without a sandbox that has namespaces"
	refusedPath        guestRefusal = "paths outside the job's sandbox"
	refusedSandbox     guestRefusal = "jobs without the sandbox level full, which its host cannot provide"
	refusedGPU         guestRefusal = "GPUs other than numbered NVIDIA devices"
	refusedShell       guestRefusal = "zorilla shell" // a shell could change a worker's directory while the pilot resets it
)

// checkGuestJob refuses a job that a guest cannot confine. The job continues at its other sites.
func checkGuestJob(_ context.Context, l *launch) (func(), error) {
	if l.x.Guest == nil {
		return nil, nil
	}
	if l.kind == kindShell {
		return nil, hint.Errorf(refusedShell, "choose a worker at one of your own sites")
	}
	if err := checkGuestProgram(l.program, l.x.Site); err != nil {
		return nil, unfit(err)
	}
	return nil, nil
}

// checkGuestProgram returns a [guestRefusal] if p has a feature that no guest provides.
func checkGuestProgram(p *wire.Program, site string) error {
	switch {
	case len(p.Binds) > 0 || p.Script != nil && len(p.Script.Binds) > 0:
		return refusedBinds
	case p.AllowNetwork:
		return refusedNetwork
	case p.Once != nil:
		return refusedOnce
	case p.Network == wire.NetworkHost:
		return refusedHostNetwork
	}
	for _, layer := range p.Packages {
		switch {
		case !layer.UsedAt(site):
		case layer.Image == wire.ImageMachine || layer.Needs != nil && layer.Needs.QEMU:
			return refusedMachine
		case layer.Name.IsZero() && layer.Needs == nil:
			return refusedInPlace
		}
	}
	return nil
}

// chooseGuestSandbox is [chooseSandbox] on a guest. The sandbox has only system directories, without the files that
// other users cannot read.
func chooseGuestSandbox(ctx context.Context, l *launch) error {
	x := l.x
	sandbox, err := x.sandbox()
	switch {
	case !x.Guest.Trust && (err != nil || sandbox != wire.Sandbox{Level: wire.SandboxFull}):
		return unfit(refusedSandbox)
	case !sandbox.Level.HasNamespaces() && l.imageKind() != "":
		return unfit(refusedEngine)
	case !sandbox.Level.HasNamespaces() && l.submitted() != nil:
		return unfit(refusedSubmitPaths)
	case err != nil && (l.program.Sandbox || x.RequireSandbox):
		return unfit(fmt.Errorf("%w: %w", errNoSandbox, err))
	case err != nil:
		return nil
	}
	login, err := x.Environment.get(ctx)
	if err != nil {
		return err
	}
	l.sandbox = sandbox
	l.entry.Sandbox = sandbox.Level
	l.entry.Hidden = slices.Concat(x.secrets(login), x.privateFiles())
	l.entry.System = guestSystem(l.program.GPUs > 0 || l.program.Script != nil && l.program.Script.Exclusive && len(x.GPUs) > 0)
	l.entry.HideHome(l.x.home())
	if l.imageKind() == wire.ImageContainer {
		l.entry.System = slices.DeleteFunc(l.entry.System, func(b mountns.Bind) bool { return !isBelow(b.Path, "/sys") })
	}
	l.shareMemory()
	return nil
}

// guestSystem returns the system directories of a guest's sandbox. Most of /sys describes the owner's hardware, network
// and programs, so only the processors and the memory are visible. GPU drivers need the rest.
func guestSystem(hasGPUs bool) []mountns.Bind {
	mounts := enter.SystemMounts()
	for i, b := range mounts {
		if b.Path == "/sys" && !hasGPUs {
			mounts[i].Path = "/sys/devices/system"
			mounts[i].Real = mounts[i].Path
		}
	}
	return mounts
}

// guestEnvironment returns the base environment of a guest's workers. It has none of the owner's variables, except
// those that [Executor.secrets] needs. A sandboxed worker does not get them.
func guestEnvironment() []string {
	env := []string{defaultPath, "LANG=C.UTF-8", "USER=guest", "LOGNAME=guest", "SHELL=/bin/sh"}
	for _, name := range []string{"HOME", "XDG_STATE_HOME"} {
		if value := os.Getenv(name); value != "" {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// findPrivateFiles returns the private files in the system directories that the owner may have filled. The other
// system directories belong to the distribution, and a search of them would take seconds.
func findPrivateFiles() (paths []string) {
	for _, dir := range []string{"/etc", "/opt", "/usr/local"} {
		paths = append(paths, privateFilesIn(realPath(dir), 0)...)
	}
	return paths
}

// maxPrivateFiles limits the private files of a directory that are hidden one by one, because each costs a mount for
// every task. A subdirectory with more is hidden as a whole.
const maxPrivateFiles = 64

// privateFilesIn returns the paths below dir that a guest's sandbox must hide: the files and directories that not all
// users can read, and sockets, pipes and devices, which a read-only mount does not protect.
func privateFilesIn(dir string, depth int) (paths []string) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return []string{dir}
	}
	for _, e := range entries {
		if e.Type() == fs.ModeSymlink {
			continue
		}
		path := filepath.Join(dir, e.Name())
		info, err := e.Info()
		switch {
		case err != nil: // the file was removed
		case info.IsDir() && info.Mode()&0o005 == 0o005:
			paths = append(paths, privateFilesIn(path, depth+1)...)
		case !info.Mode().IsRegular() || info.Mode()&0o004 == 0 && isReadable(path):
			paths = append(paths, path)
		}
	}
	if depth > 0 && len(paths) > maxPrivateFiles {
		return []string{dir}
	}
	return paths
}

func isReadable(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return !errors.Is(err, fs.ErrPermission)
	}
	f.Close()
	return true
}

// mayInspect reports whether the pilot may examine a path on the job's behalf. On a guest the path must lead to a file
// that the worker can read itself.
func (l *launch) mayInspect(path string) bool {
	if l.x.Guest == nil || l.entry.Sandbox == "" {
		return true
	}
	_, visible := l.resolveVisible(path)
	return visible
}

// checkStartable is [process.Startable] for the launch. On a guest, a program outside the sandbox does not exist.
func (l *launch) checkStartable(name string, env []string) error {
	if l.x.Guest != nil {
		program, err := process.Find(name, l.startDir(), env)
		if !filepath.IsAbs(program) {
			program = filepath.Join(l.startDir(), program)
		}
		if err != nil || !l.mayInspect(program) {
			return fmt.Errorf("start %s: %w", name, fs.ErrNotExist)
		}
	}
	return process.Startable(name, l.startDir(), env)
}

// checkGuestNetwork refuses a worker that would use the guest's own network to reach other workers or shared ports.
func checkGuestNetwork(_ context.Context, l *launch) (func(), error) {
	needsNetwork := l.peers != nil || l.program.ReversePorts != nil && !l.entry.HasRoot()
	if l.x.Guest != nil && l.network == nil && needsNetwork {
		return nil, unfit(refusedHostNetwork)
	}
	return nil, nil
}

// guestDevices returns the device files of the given GPUs, and those that all NVIDIA GPUs need.
func guestDevices(all []process.GPU, reserved []int) ([]string, error) {
	devices := []string{"/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools"}
	for _, i := range reserved {
		number, err := strconv.ParseUint(all[i].CUDA, 10, 16)
		if err != nil {
			return nil, refusedGPU
		}
		devices = append(devices, "/dev/nvidia"+strconv.FormatUint(number, 10))
	}
	return devices, nil
}

// exposeGuestDevices gives a sandboxed worker on a guest the devices of its own GPUs, and no others.
func (l *launch) exposeGuestDevices() error {
	devices, err := guestDevices(l.x.GPUs, l.gpus)
	if err != nil {
		return unfit(err)
	}
	if _, err := os.Stat(devices[len(devices)-1]); err != nil { // AMD's GPUs share one device file
		return unfit(refusedGPU)
	}
	for _, device := range devices {
		l.expose(device, readWrite)
	}
	return nil
}

// newUnpacker returns the launch in whose sandbox a guest unpacks an image. The launcher chooses the commands for that.
func (l *launch) newUnpacker() *launch {
	program := *l.program
	program.Packages = nil // the commands do not run in the image
	unpacker := &launch{x: l.x, program: &program, entry: l.entry}
	unpacker.entry.System = guestSystem(false)
	return unpacker
}
