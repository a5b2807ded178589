package engine

import (
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// Subcommand is the first argument with which the pilot's binary must call [Main].
const Subcommand = "engine"

// The roles in which [Main] runs. The role is the argument after [Subcommand].
const (
	roleStub   = "stub"   // represents a program on the host
	roleInit   = "init"   // starts the program in the container
	roleFind   = "find"   // prints the path of a program
	roleImport = "import" // imports an image into Docker, and removes it later
)

// The names of the engines, which are also the names of their programs.
const (
	apptainer   = "apptainer"
	singularity = "singularity"
	podman      = "podman"
	docker      = "docker"
)

// Config describes the containers of one image.
type Config struct {
	Root string // the root directory of the image, which is never modified
	Dir  string // a new directory for the engine's state; [Engine.Close] removes it
	// Program is the path of the pilot's binary, which must be statically linked. It has the same path in the
	// container.
	Program string
	// Shielded makes programs start with SIGUSR1 and SIGUSR2 ignored.
	Shielded bool
}

// ErrNotInstalled is the error of [Open] on a host that has no engine.
var ErrNotInstalled = errors.New("the host has no apptainer, singularity, podman or docker on the PATH")

// A Layer is the storage for the changes that a container makes to its image. The engine discards them with the
// container. A container's /tmp is always a directory in [Config.Dir].
type Layer int

// The layers, from the best to the worst.
const (
	LayerDisk   Layer = iota
	LayerMemory       // a tmpfs whose size the host's administrator limits
	LayerNone         // the image is read-only
)

// An Engine is a container engine of the host that has started a trial container. It is safe for concurrent use.
type Engine struct {
	settings
	removeImage func() error // removes the image that Docker has imported; nil for other engines
}

// HasDaemon reports whether a daemon starts the containers. Their processes are then not descendants of the stub.
func (e *Engine) HasDaemon() bool { return e.Name == docker }

// settings are the part of an [Engine] that each stub reads from a file.
type settings struct {
	Config
	Name  string // the name of the engine's program, such as "apptainer"
	Layer Layer

	Path  string   // the engine's program
	Env   [][]byte // the host's login environment; JSON would replace invalid UTF-8 in strings
	Image string   // the name of the image in Docker's storage
}

// Resources are the needs of a container that depend on the engine.
type Resources struct {
	// Memory is the limit in bytes for a container of Docker, or 0. The programs of other engines are descendants
	// of the stub, so the caller can limit them itself.
	Memory int64
	// GPUs is set if the container needs the device files of the GPUs. The caller must mount their driver.
	GPUs bool
}

// Command returns the command line of a stub whose program runs in a new container with the given mounts; see
// [command.Stub]. The program also gets the stub's CPUs, priority and standard streams.
func (e *Engine) Command(stub command.Stub, mounts []mountns.Bind, r Resources) []string {
	argv := []string{e.Program, Subcommand, roleStub, e.Dir, fmt.Sprint(r.Memory, r.GPUs)}
	for _, m := range mounts {
		argv = append(argv, m.Real, m.Path, modeOf(m))
	}
	return append(append(argv, "--"), stub.Args()...)
}

// FindCommand returns a command for a container that prints the path of the named program. The command prints
// nothing if there is no such program.
func (e *Engine) FindCommand(name string) []string {
	return []string{e.Program, Subcommand, roleFind, name}
}

// modeOf returns the access of a mount in the syntax of all engines.
func modeOf(m mountns.Bind) string {
	if m.ReadOnly {
		return "ro"
	}
	return "rw"
}
