//go:build linux

package executor

import (
	"bytes"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
)

// guestFields lists every field that a launcher sends for a job, under the reason why it cannot harm a guest's owner.
var guestFields = map[string]string{
	"the guest's policy denies it": `Program.Software Program.Untrusted WorkerOptions.AllowShell WorkerOptions.AllowNetwork Program.Once Script.Binds Needs.QEMU
		Once.MPI`,
	"the guest's policy denies some values": "WorkerOptions.Binds Program.Network Layer.Name Layer.Image",
	"it is refused in any sandbox":          "Needs.Apptainer",
	"only processes in the sandbox use it": `Program.Runtime WorkerOptions.JVM Program.Dir Program.Umask Program.ShellLine Program.Implied
		Layer.Hook Step.Argv Step.Env Task.Args Task.Env Script.Scheduler Script.Name Script.Path Script.SubmitHost
		Script.Stdout Script.Stderr Script.Join Script.Append Script.Dir Script.Warning Script.Array Script.Defaults
		Script.Withheld Program.Stale Program.LocaleCategories Submitted.From Link.Target SearchDir.Variable SearchDir.Local`,
	"the pilot follows its paths only if enclosure.mayInspect agrees": `Program.Argv WorkerOptions.Env Layer.Env Recipe.Env
		Needs.Programs Needs.Installed Needs.Libraries Submitted.Environment Submitted.Inputs Submitted.Root SearchDir.Dir`,
	"the pilot opens it through an os.Root": `Program.Stdin Program.ArgumentsFile Program.Table Program.ReadOnly
		WorkerOptions.Outputs WorkerOptions.Live WorkerOptions.Checkpoint Link.Path Recipe.Links Recipe.Activate SiteInput.Path
		WorkerOptions.Entrypoint Program.ImageDir SiteOut.Wanted`,
	"the pilot only looks for it among the system's time zones": "Program.TimeZone",
	"it names files of the session, which package tree writes": `Program.Root Program.Times Program.Holders Batch.Root
		Batch.Times Task.Inputs From.Root From.Times SiteInput.Hub SiteInput.Key SiteInput.Site`,
	"a guest never opens the path, and gets a copy from the hub":            "SiteInput.Src SiteInput.Stamp Task.SiteFiles",
	"a guest makes no such mount, and never opens the path":                 "Program.ProjectPath",
	"it has an effect only in a network namespace":                          "Program.Channel ReversePorts.Ports ReversePorts.Launcher ReversePorts.Localhost",
	"it has no effect with namespaces, and the job is refused without them": "Submitted.Link",
	"only the offered resources can be reserved":                            "Program.GPUs Program.PerGPU Script.Exclusive",
	"it names no file, program or address": `Program.Java Program.ResumeBelow Program.Swarm Program.Size Program.Locale Program.Cores Program.Ranks Program.UsesGit Program.UsesPythonPath
		Program.InPlace Program.PipedStdin Program.MayRenameDir Program.Memory WorkerOptions.MaxMemory Program.Walltime WorkerOptions.Sandbox Layer.Sites Layer.Except Layer.BootTimeout Needs.Java
		Needs.Features Needs.Lenient Grant.Job Grant.Epoch Grant.Seq Grant.Lease Grant.Size Grant.Workers Grant.Generation From.Used From.Retries Batch.Seq
		Batch.Attempt Batch.Ranges Batch.Recall Batch.First Batch.Resume Recipe.Image Step.Lacks Script.Cores Script.Processes Script.PerHost
		Script.ProcessCores Script.ProcessGPUs Script.MemoryPerCore Script.Hosts Script.AllProcesses Submitted.Number
		Submitted.ArrayNumber Task.Number SiteOut.Site`,
	"its own fields are listed": `Grant.Program Grant.From Program.WorkerOptions Program.Packages Program.ReversePorts
		Program.SiteInputs Program.Script Layer.Links Layer.Needs Script.Submitted Recipe.Steps Program.SearchPaths Program.SiteOut`,
}

// A new field needs a decision: make a guest refuse it, or add it to guestFields with the reason why it is safe.
func TestGuestFields(t *testing.T) {
	var listed []string
	for _, names := range guestFields {
		listed = append(listed, strings.Fields(names)...)
	}
	for _, value := range []any{
		wire.Grant{}, wire.From{}, wire.Program{}, wire.WorkerOptions{}, wire.Layer{}, wire.Link{}, wire.Needs{},
		wire.Script{}, wire.Submitted{}, wire.ReversePorts{}, wire.Once{}, wire.SiteInput{}, wire.Batch{},
		wire.SearchDir{}, wire.SiteOut{}, sweep.Task{}, install.Recipe{}, install.Step{},
	} {
		kind := reflect.TypeOf(value)
		for field := range kind.Fields() {
			name := kind.Name() + "." + field.Name
			if !slices.Contains(listed, name) {
				t.Errorf("guestFields has no rule for %s", name)
			}
			listed = slices.DeleteFunc(listed, func(other string) bool { return other == name })
		}
	}
	if len(listed) > 0 {
		t.Errorf("guestFields lists fields that do not exist: %v", listed)
	}
}

// The job's program, variables and packages add nothing to a sandbox. Only Program.Software does, and not at a guest.
func TestSandboxContents(t *testing.T) {
	x := newExecutor(t, 1)
	x.sandbox = func() (wire.Sandbox, error) { return wire.Sandbox{Level: wire.SandboxFull}, nil }
	x.privateFiles = func() []string { return []string{"/etc/private"} }
	x.Environment.env = append(x.Environment.env, "HOME=/nonexistent")
	named := realPath(t.TempDir())
	private := realPath(t.TempDir())

	program := wire.Program{
		Argv:        []string{private + "/program"},
		SearchPaths: []wire.SearchDir{{Variable: "PYTHONPATH", Dir: private}},
		Software:    []wire.SearchDir{{Variable: "PYTHONPATH", Dir: named}},
	}
	program.Sandbox = true
	program.Env = []string{"PATH=env:" + private, "LD_LIBRARY_PATH=" + private}
	if err := os.WriteFile(program.Argv[0], nil, 0o700); err != nil {
		t.Fatal(err)
	}

	for rank, policy := range []isolation.Policy{{}, isolation.GuestPolicy(false, isolation.Limits{})} {
		x.Policy = policy
		worker, ctx := newAttempt(t.Context(), x, core.Start{Key: wire.Key{Rank: uint32(rank)}, Slots: []int{0}, Program: &program})
		w, l := worker.newLaunch()
		stages := pipeline{{kindWorker, reads(planIsolation)}, {kindWorker, openInputs}, {kindWorker, makeWorkDir}, {kindWorker, reads(buildEnvironment)}, {kindWorker, reads(activatePackages)}}
		if _, err := stages.prepare(ctx, w, l); err != nil {
			t.Fatal(err)
		}

		isGuest := policy.Owner == isolation.Guest
		if l.canRun(program.Argv[0]) || l.entry.Contains(private) || l.entry.Contains(named) == isGuest || l.entry.Hides("/etc/private") != isGuest {
			t.Errorf("with the policy %+v, the sandbox is %+v", policy, l.entry)
		}
		worker.workDir.Remove()
	}
}

func TestPrivateFiles(t *testing.T) {
	dir := t.TempDir()
	modes := map[string]fs.FileMode{"open/public": 0o644, "open/key": 0o640, "closed/public": 0o644}
	for i := range maxPrivateFiles + 1 {
		modes["many/"+strconv.Itoa(i)] = 0o600
	}
	var errs []error
	for name, mode := range modes {
		path := filepath.Join(dir, name)
		errs = append(errs, os.MkdirAll(filepath.Dir(path), 0o700), os.Chmod(filepath.Dir(path), 0o755))
		errs = append(errs, os.WriteFile(path, nil, mode), os.Chmod(path, mode))
	}
	t.Chdir(dir) // the path of a socket must be short
	socket, err := net.Listen("unix", "open/socket")
	if err := errors.Join(append(errs, err, os.Chmod("open/socket", 0o777), os.Chmod("closed", 0o750))...); err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	want := []string{"closed", "many", "open/key", "open/socket"}
	if got := privateFilesIn(".", 0); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A guest gives a worker only GPUs that have device files of their own.
func TestSharedDevices(t *testing.T) {
	if _, err := deviceFiles([]gpu.Device{{Name: "MIG-a"}}, true); !errors.Is(err, errSharedDevice) {
		t.Errorf("got %v, want a refusal", err)
	}
	want := []string{"/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools", "/dev/nvidia3"}
	if got, err := deviceFiles([]gpu.Device{{Name: "0", File: "/dev/nvidia3"}}, true); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

// The pilot removes the task table from each worker's directory. A link among the inputs must not redirect that.
func TestTaskTableBelowLink(t *testing.T) {
	var table bytes.Buffer
	outside := t.TempDir()
	dir := t.TempDir()
	file := filepath.Join(outside, "table")
	w := sweep.NewTable(&table)
	err := errors.Join(w.Add(&sweep.Task{Number: 1}), w.Close())
	if err := errors.Join(err, os.WriteFile(file, table.Bytes(), 0o600), os.Symlink(outside, filepath.Join(dir, "link"))); err != nil {
		t.Fatal(err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if err := new(tasks).open(root, "link/table"); err == nil {
		t.Error("a table outside the directory was opened")
	}
}
