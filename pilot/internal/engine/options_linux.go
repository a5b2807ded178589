package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// engineCommand returns the command with which the engine starts c, with argv as its first process. State is an
// empty directory for this container alone.
func (s *settings) engineCommand(state string, c container, argv []string) (*exec.Cmd, error) {
	mounts, err := s.prepareMounts(state, c.mounts)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(s.Path)
	cmd.Dir = "/"
	cmd.Env = s.environ()
	// The engine has its own process group, so that signals for the worker reach only the program.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	switch s.Name {
	case docker:
		s.useDocker(cmd, c.Memory, mounts, argv)
	case podman:
		err = s.usePodman(cmd, state, mounts, argv)
	default:
		err = s.useApptainer(cmd, state, c.GPUs, mounts, argv)
	}
	return cmd, err
}

// environ returns the host's login environment without the variables that stand for options of Apptainer. For
// example, a site's APPTAINER_BIND would make the home directory visible.
func (s *settings) environ() []string {
	env := []string{}
	for _, kv := range s.Env {
		text := string(kv)
		if !strings.HasPrefix(text, "APPTAINER") && !strings.HasPrefix(text, "SINGULARITY") {
			env = append(env, text)
		}
	}
	return env
}

// useApptainer completes cmd for Apptainer or Singularity.
func (s *settings) useApptainer(cmd *exec.Cmd, state string, gpus bool, mounts, argv []string) error {
	args := []string{"--quiet", "exec", "--cleanenv", "--no-home", "--no-mount", "cwd,tmp,hostfs,bind-paths", "--pwd", "/"}
	layer := filepath.Join(state, "layer")
	switch s.Layer {
	case LayerDisk:
		args = append(args, "--overlay", layer)
	case LayerMemory:
		args = append(args, "--writable-tmpfs")
	}

	// A mount of /dev would disable its devices. These options add the GPUs if the host's settings hide them.
	switch {
	case !gpus: // the job has no GPUs
	case unix.Access("/dev/kfd", unix.F_OK) == nil && unix.Access("/dev/nvidiactl", unix.F_OK) != nil:
		args = append(args, "--rocm")
	default:
		args = append(args, "--nv")
	}

	for _, m := range mounts {
		args = append(args, "--bind", m)
	}
	cmd.Args = slices.Concat(cmd.Args, args, []string{s.Root}, argv)

	for _, name := range []string{"CONFIGDIR", "CACHEDIR", "TMPDIR"} {
		cmd.Env = append(cmd.Env, "APPTAINER_"+name+"="+state, "SINGULARITY_"+name+"="+state)
	}
	return os.Mkdir(layer, 0o755)
}

// runOptions returns the arguments that Docker and Podman have in common. The init process starts as the
// container's root, and has only the capabilities that it needs to become the user.
func (s *settings) runOptions(mounts []string) []string {
	args := []string{
		"run", "--rm", "--sig-proxy=false", "--log-driver=none",
		"--network=host", "--pid=host", "--uts=host",
		"--volume=/dev:/dev", // with the host's GPUs, network adapters and shared memory
		"--user=0:0", "--cap-drop=all", "--cap-add=chown", "--cap-add=dac_override", "--cap-add=setuid", "--cap-add=setgid", "--cap-add=setfcap",
		"--security-opt=no-new-privileges", "--security-opt=seccomp=unconfined", "--security-opt=label=disable",
	}

	limits := map[string]int{ // the engines replace these limits by their own defaults
		"core":    unix.RLIMIT_CORE,
		"memlock": unix.RLIMIT_MEMLOCK,
		"nofile":  unix.RLIMIT_NOFILE,
		"stack":   unix.RLIMIT_STACK,
	}
	for name, resource := range limits {
		var limit unix.Rlimit
		if unix.Getrlimit(resource, &limit) == nil { // an infinite limit becomes -1
			args = append(args, fmt.Sprintf("--ulimit=%s=%d:%d", name, int64(limit.Cur), int64(limit.Max)))
		}
	}

	for _, m := range mounts {
		args = append(args, "--volume="+m)
	}
	return args
}

// podmanName is the name of each container of Podman. The name is unique, because each has its own storage.
const podmanName = "zorilla-worker"

// usePodman completes cmd for Podman. All of Podman's state is in the directory state, so it neither uses nor
// changes the user's own containers.
func (s *settings) usePodman(cmd *exec.Cmd, state string, mounts, argv []string) error {
	args := []string{
		"--tmpdir=" + filepath.Join(state, "tmp"),
		"--cgroup-manager=cgroupfs", // systemd would move the container out of the scheduler's control group
		"--events-backend=none",
	}
	args = append(args, s.runOptions(mounts)...)
	args = append(args, "--name="+podmanName, "--pids-limit=0", "--annotation=run.oci.keep_original_groups=1")
	cmd.Args = slices.Concat(cmd.Args, args, []string{"--rootfs", s.Root + ":O"}, argv)

	dir := filepath.Join(state, ".config", "containers")
	config := filepath.Join(dir, "containers.conf")
	storage := filepath.Join(dir, "storage.conf")
	cmd.Env = append(cmd.Env, "CONTAINERS_STORAGE_CONF="+storage, "XDG_CONFIG_HOME="+filepath.Dir(dir), "DBUS_SESSION_BUS_ADDRESS=")
	for _, name := range []string{"HOME", "TMPDIR", "XDG_RUNTIME_DIR", "XDG_DATA_HOME", "XDG_CACHE_HOME"} {
		cmd.Env = append(cmd.Env, name+"="+state)
	}
	if os.Geteuid() == 0 {
		cmd.Env = append(cmd.Env, "CONTAINERS_CONF="+config) // Podman reads no file in root's home directory
		cmd.SysProcAttr.Unshareflags = unix.CLONE_NEWNS      // Podman's mounts disappear even if it is killed
	}
	return errors.Join(
		os.MkdirAll(dir, 0o700),
		// By default the locks are in /dev/shm, where they would remain.
		os.WriteFile(config, []byte("[engine]\nlock_type = \"file\"\n"), 0o600),
		// The option --runroot accepts at most 50 bytes, but the file has no limit.
		os.WriteFile(storage, fmt.Appendf(nil, "[storage]\ndriver = \"vfs\"\ngraphroot = %q\nrunroot = %q\n", state+"/root", state+"/run"), 0o600),
	)
}

// abandonPodman kills the process run, whose container has ended, and waits until exited is closed. Podman itself
// would wait 20 seconds for a cleanup that fails if the path of its state is long. That state is removed anyway.
// Only a container of root also has control groups, which a second command removes.
func abandonPodman(run *exec.Cmd, exited <-chan struct{}) {
	_ = unix.Kill(-run.Process.Pid, unix.SIGKILL) // the process may have exited
	if os.Geteuid() != 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	select {
	case <-exited:
	case <-ctx.Done():
	}
	options := run.Args[1:slices.Index(run.Args, "run")]
	remove := exec.CommandContext(ctx, run.Path, slices.Concat(options, []string{"rm", "--force", "--time=0", podmanName})...)
	remove.Env = run.Env
	_ = remove.Run() // the program's result matters more
}

// useDocker completes cmd for Docker. Docker's containers are children of its daemon, so they inherit neither
// the groups nor the memory limit of this process.
func (s *settings) useDocker(cmd *exec.Cmd, memory int64, mounts, argv []string) {
	args := s.runOptions(mounts)
	groups, _ := os.Getgroups() // cannot fail on Linux
	for _, group := range groups {
		args = append(args, "--group-add="+strconv.Itoa(group))
	}
	args = append(args, fmt.Sprint("--memory=", memory), fmt.Sprint("--memory-swap=", memory))
	args = append(args, "--device-cgroup-rule=a *:* rwm") // the modes of the files in /dev still apply
	cmd.Args = slices.Concat(cmd.Args, args, []string{"--label=" + s.Image, s.Image}, argv)
}
