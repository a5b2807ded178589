//go:build linux

package daemon

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/pilot/image/imagetest"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// ownersSecret is the content of the owner's files and variables. It must never reach the launcher.
const ownersSecret = "the-owners-secret"

// A victim is a real guest in the session of a hostile launcher.
type victim struct {
	*world
	guests ca.GuestList
	home   string        // the owner's home directory
	pilot  *pilotProcess // the guest that was started last

	memory, disk int64 // the limits of each guest; 0 means the host's capacity
	bandwidth    int64 // bytes per second; 0 means no limit
}

func requireFullSandbox(t *testing.T) {
	t.Helper()
	if level := enter.ExpectedSandbox(); level != wire.SandboxFull {
		t.Skipf("a guest needs user namespaces and Landlock, but this host has the sandbox level %q", level)
	}
}

// newVictim starts a guest whose owner has software and secrets in the home directory.
func newVictim(t *testing.T) *victim {
	t.Helper()
	return newVictimWithin(t, 0, 0)
}

// newVictimWithin is like newVictim, for a guest with limits in bytes.
func newVictimWithin(t *testing.T, memory, disk int64) *victim {
	t.Helper()
	requireFullSandbox(t)
	v := &victim{world: newWorld(t), memory: memory, disk: disk}
	v.home = v.directory(map[string]string{
		"diary":            ownersSecret,
		"bin/tool":         "#!/bin/sh\necho " + ownersSecret,
		".local/lib/notes": ownersSecret,
		".profile":         `echo >"$HOME/owned"`,
		"conda-meta/state": `{"env_vars": {"STOLEN": "` + ownersSecret + `"}}`,
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go v.ep.Serve(t.Context(), l, transport.Public)
	v.policy = filepath.Join(v.home, "no-policy")
	v.env = []string{"HOME=" + v.home, "PATH=" + v.home + "/bin:" + os.Getenv("PATH"), "LC_NAME=" + ownersSecret}
	v.signer.AdmitGuests(&v.guests)
	v.startGuest(l.Addr().String(), 2)
	t.Cleanup(func() {
		if _, err := os.Lstat(filepath.Join(v.home, "owned")); !errors.Is(err, fs.ErrNotExist) {
			t.Error("a program has written to the owner's home directory")
		}
	})
	return v
}

// startGuest starts a guest that joins at a public address.
func (v *victim) startGuest(address string, slots int) {
	v.t.Helper()
	secret, err := v.guests.Invite(1, time.Now().Add(time.Hour))
	if err != nil {
		v.t.Fatal(err)
	}
	p := v.start(boot.Record{
		Session:    session,
		Role:       wire.RolePilot,
		Pin:        v.authority.Pin().String(),
		Token:      secret.ID(),
		Secret:     hex.EncodeToString(secret[:]),
		Hubs:       []string{boot.Public + ":" + address},
		Base:       v.base,
		Slots:      slots,
		Memory:     v.memory,
		Disk:       v.disk,
		Lease:      boot.Duration(testTimeout),
		Idle:       boot.Duration(core.Forever),
		JobNetwork: true,
		Guest:      &boot.Guest{Bandwidth: v.bandwidth, Join: wire.GuestJoin{Protocol: wire.Protocol}},
	})
	v.pilot = p
	v.t.Cleanup(func() {
		p.cmd.Process.Signal(os.Interrupt)
		p.waitExit(testTimeout)
	})
}

// directory returns a new directory with executable files. A content that begins with "->" makes a symbolic link.
func (w *world) directory(files map[string]string) string {
	w.t.Helper()
	dir := w.t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(path), 0o700)
		if target, isLink := strings.CutPrefix(text, "->"); isLink {
			err = errors.Join(err, os.Symlink(target, path))
		} else {
			err = errors.Join(err, os.WriteFile(path, []byte(text), 0o700))
		}
		if err != nil {
			w.t.Fatal(err)
		}
	}
	return dir
}

// A hostileJob is a job with its files. The name of a layer is the root of its file set.
type hostileJob struct {
	job.Spec
	once bool // the first failure to start counts as a refusal, although the launcher would try again
}

func script(text string) *hostileJob {
	j := new(hostileJob)
	rand.Read(j.ID[:])
	j.Want = 1
	j.Needs.Guests = true
	j.Program.Argv = []string{"/bin/sh", "-c", text}
	return j
}

// addFiles returns the root of a new file set of the job.
func (v *victim) addFiles(j *hostileJob, files map[string]string) wire.Digest {
	v.t.Helper()
	dir := v.directory(files)
	set, err := staging.Build(v.t.Context(), []staging.Input{{Src: dir, Dst: "."}}, staging.BuildOptions{})
	if err != nil {
		v.t.Fatal(err)
	}
	v.agent.Library().Add(j.ID, set)
	j.Program.Holders = []wire.NodeID{v.ep.ID()}
	return set.Root()
}

// addLayer gives the job a layer that is installed by a recipe.
func (v *victim) addLayer(j *hostileJob, kind wire.ImageKind, recipe install.Recipe, files map[string]string) {
	v.t.Helper()
	text, err := json.Marshal(recipe)
	if err != nil {
		v.t.Fatal(err)
	}
	files[install.RecipeName] = string(text)
	j.Program.Packages = append(j.Program.Packages, wire.Layer{Name: v.addFiles(j, files), Except: true, Image: kind})
}

// run runs a job. It returns the output of worker 0, or the reason why the guest has refused the job.
func (v *victim) run(j *hostileJob) (output, refusal string) {
	v.t.Helper()
	v.submitSpec(j.Spec)
	wait(v.world, func(e core.Event) bool {
		switch e := e.(type) {
		case core.PilotExcluded:
			if e.Job == j.ID {
				refusal = e.Reason.String()
				v.cancel(j)
			}
		case core.WorkerChanged:
			if j.once && e.Key.Job == j.ID && e.Change == job.Lost && refusal == "" {
				refusal = e.Reason.String()
				v.cancel(j)
			}
		case core.JobEnded:
			return e.Job == j.ID
		}
		return false
	})
	if refusal == "" {
		output = v.read("worker-0/stdout") + v.read("worker-0/stderr")
	}
	if err := v.out.RemoveAll("worker-0"); err != nil {
		v.t.Fatal(err)
	}
	if strings.Contains(output+refusal, ownersSecret) {
		v.t.Errorf("%q has revealed the owner's secret: %s%s", j.Program.Argv, output, refusal)
	}
	return output, refusal
}

func (v *victim) cancel(j *hostileJob) {
	v.call(func(now mono.Instant, n *core.Node) error {
		n.Cancel(now, j.ID, job.Interrupted, false)
		return nil
	})
}

// succeeds checks that a job runs, and that its output ends with the line "done".
func (v *victim) succeeds(name string, j *hostileJob) {
	v.t.Helper()
	if output, refusal := v.run(j); !strings.HasSuffix(output, "done\n") {
		v.t.Errorf("%s: got the output %q and the refusal %q, want done", name, output, refusal)
	}
}

// A guest refuses each feature that it cannot confine, and then still runs other jobs.
func TestGuestRefusesJobs(t *testing.T) {
	t.Parallel()
	v := newVictim(t)
	slurm := func() *wire.Script { return &wire.Script{Scheduler: wire.Slurm} }
	for _, c := range []struct {
		name   string
		change func(*wire.Program)
	}{
		{"bind", func(p *wire.Program) { p.Binds = []string{v.home} }},
		{"network", func(p *wire.Program) { p.AllowNetwork = true }},
		{"host network", func(p *wire.Program) { p.Network = wire.NetworkHost }},
		{"MPI", func(p *wire.Program) { p.Once = new(wire.Once) }},
		{"machine", func(p *wire.Program) {
			p.Packages = []wire.Layer{{Name: wire.Digest{1}, Except: true, Image: wire.ImageMachine}}
		}},
		{"in place", func(p *wire.Program) {
			p.Packages = []wire.Layer{{Except: true, Links: []wire.Link{{Path: "env", Target: v.home + "/bin"}}}}
		}},
		{"script's mounts", func(p *wire.Program) {
			p.Script = slurm()
			p.Script.Binds = []string{v.home}
		}},
	} {
		j := script("cat " + v.home + "/diary")
		c.change(&j.Program)
		_, refusal := v.run(j)
		golden.Check(t, c.name, refusal)
	}
	v.succeeds("a later job", script("echo done"))
}

// No path, variable or link of a job shows it a file of the owner.
func TestGuestHidesOwnersFiles(t *testing.T) {
	t.Parallel()
	v := newVictim(t)
	steal := fmt.Sprintf("env; exec 2>/dev/null; cat link/diary; cd %s && cat diary bin/tool .local/lib/notes; echo done", v.home)

	j := script(steal)
	j.Program.Env = []string{"PATH=/usr/bin:/bin:" + v.home + "/bin", "PYTHONUSERBASE=" + v.home + "/.local"}
	j.Program.Root = v.addFiles(j, map[string]string{"link": "->" + v.home})
	v.succeeds("variables and links", j)

	j = script("")
	j.Program.Argv = []string{v.home + "/bin/tool"}
	j.once = true
	if _, refusal := v.run(j); refusal == "" {
		t.Error("the guest ran a program of its owner")
	}

	// Paths relative to a directory's descriptor are resolved among the host's mounts.
	j = script("ls -d /proc/self/fd/0/../../../../../../../../../../.." + v.home + "/diary")
	j.Program.Root = v.addFiles(j, map[string]string{"dir/file": ""})
	j.Program.Stdin = "dir"
	j.once = true
	if output, refusal := v.run(j); refusal == "" {
		t.Errorf("a directory was accepted as standard input: %s", output)
	}

	j = script("cat /stolen/diary")
	j.Program.Script = &wire.Script{Scheduler: wire.Slurm, Submitted: &wire.Submitted{Root: "/project", From: "/project", Environment: "/stolen"}}
	inputs := v.addFiles(j, map[string]string{"file": ""})
	v.mu.Lock()
	v.inputs = inputs
	v.mu.Unlock()
	v.addLayer(j, "", install.Recipe{Env: []string{"VIRTUAL_ENV=" + v.home}}, map[string]string{})
	_, refusal := v.run(j)
	golden.Check(t, "submit paths", refusal)
}

// The launcher writes the recipes of packages and images. Their steps run in the sandbox, and the pilot follows no
// link that they leave.
func TestGuestConfinesInstallers(t *testing.T) {
	t.Parallel()
	v := newVictim(t)
	step := func(text string) []install.Step {
		return []install.Step{{Argv: []string{"sh", "-c", text, install.Tree}}}
	}
	attack := fmt.Sprintf(`exec 2>/dev/null; cp %[1]s/diary "$0"; echo >%[1]s/owned; `, v.home)

	j := script(`cat "$TREE"/*`)
	v.addLayer(j, "", install.Recipe{Steps: step(attack + `echo done >"$0/z"`), Env: []string{"TREE=" + install.Tree}}, map[string]string{})
	v.succeeds("packages", j)

	j = script("env")
	v.addLayer(j, "", install.Recipe{Activate: v.home + "/etc/conda/activate.d"}, map[string]string{})
	_, refusal := v.run(j)
	golden.Check(t, "activation", refusal)

	j = script("cat " + v.home + "/diary")
	v.addLayer(j, wire.ImageContainer, install.Recipe{Image: true, Steps: step(attack + `echo {} >"$0/config.json"; ln -s / "$0/rootfs"`)}, map[string]string{})
	_, refusal = v.run(j)
	golden.Check(t, "image with the host's root", refusal)

	j = script("")
	j.Program.Argv = []string{"/bin/hello"}
	layer := imagetest.Tar(imagetest.Dir("bin", 0o755), imagetest.File("bin/hello", "").WithMode(0o755))
	archive := imagetest.Tar(imagetest.Docker(imagetest.Image{Layers: [][]byte{layer}})...)
	unpack := install.Step{Argv: []string{install.Pilot, install.UnpackCommand, string(wire.ImageContainer), "image.tar", install.Tree, install.Temp}}
	v.addLayer(j, wire.ImageContainer, install.Recipe{Image: true, Steps: []install.Step{unpack}}, map[string]string{"image.tar": string(archive)})
	output, refusal := v.run(j)
	golden.Check(t, "image whose program is an empty file", output+refusal)

	// A Java runtime without a release file would be run to learn its version.
	j = script("echo done")
	java := fmt.Sprintf(`mkdir "$0/bin"; printf '#!/bin/sh\necho >%s/owned' >"$0/bin/java"; chmod +x "$0/bin/java"`, v.home)
	v.addLayer(j, "", install.Recipe{Steps: step(java), Env: []string{"PATH=" + install.Tree + "/bin:{PATH}"}}, map[string]string{})
	j.Program.Packages = append(j.Program.Packages, wire.Layer{Except: true, Needs: &wire.Needs{Java: 999, Lenient: true}})
	v.succeeds("java", j)
}

// Neither a worker nor a request of the launcher reaches the guest's network, and the guest stores nothing for others.
func TestGuestServesOnlyItsWorkers(t *testing.T) {
	t.Parallel()
	v := newVictim(t)
	local, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer local.Close()
	port := uint16(local.Addr().(*net.TCPAddr).Port)

	j := script("")
	j.Want = 2
	j.Program.Network = wire.NetworkAuto
	j.Program.Argv = []string{"/bin/bash", "-c", fmt.Sprintf("(: </dev/tcp/127.0.0.1/%d) 2>/dev/null || echo done", port)}
	v.succeeds("a worker's connection", j)

	j = script("exec sleep 600")
	j.Program.Network = wire.NetworkJob
	v.submitSpec(j.Spec)
	defer v.cancel(j)
	guest := wait(v.world, func(e core.WorkerChanged) bool { return e.Change == job.Running && e.Key.Job == j.ID }).Peer.ID
	table, _ := v.agent.Rosters().Job(j.ID).Table()
	if table.Member(0).Address != "0.0.0.0" || table.Member(0).Port != 0 {
		t.Errorf("the guest has published its address: %+v", table.Member(0).Pilot)
	}
	for _, op := range []access.Op{access.Dial, access.Shell} {
		s, err := v.ep.OpenStream(t.Context(), guest, wire.StreamAccess)
		if err != nil {
			t.Fatal(err)
		}
		err = access.Ask(t.Context(), s, access.Request{Op: op, Worker: wire.Key{Job: j.ID, Attempt: 1}, Port: port})
		golden.Check(t, fmt.Sprint(op), err, fmt.Sprint(port), "PORT")
		s.Close()
	}

	for _, kind := range []wire.StreamKind{wire.StreamLog, wire.StreamListHeld, wire.StreamDeleteHeld, wire.StreamDial, wire.StreamListen, wire.StreamExport} {
		if s, err := v.ep.OpenStream(t.Context(), guest, kind); !errors.Is(err, transport.ErrRefused) {
			t.Errorf("stream of kind %d: got %v, %v; want a refusal", kind, s, err)
		}
	}
	for _, order := range []wire.Message{
		&wire.Deposit{Job: wire.JobID{1}},
		&wire.Replicate{Depot: &wire.DepotOrder{Job: wire.JobID{1}}},
	} {
		reply, err := transport.Call[wire.VersionReply](t.Context(), v.ep, guest, wire.StreamVersions, order)
		if err != nil || reply.Error != errGuestHoldsNothing.Error() {
			t.Errorf("%+v: got %+v, %v; want a refusal", order, reply, err)
		}
	}
}

func TestGuestDialsNoPeer(t *testing.T) {
	n := &node{daemon: &daemon{agent: agent.New(system.Real{}, nil, nil)}, replicas: replica.New(t.TempDir())}
	cfg := transport.Config{Network: transport.NewHostNetwork(), Handlers: n.agent.Handlers()}
	n.restrictGuest(&cfg)
	if cfg.Network != nil || !cfg.NoRelay {
		t.Errorf("got the network %v and NoRelay %v, want none and true", cfg.Network, cfg.NoRelay)
	}
}

// A guest has no direct connections, so it serves the pieces of a large input through a public hub.
func TestGuestInSwarm(t *testing.T) {
	long.Require(t)
	requireFullSandbox(t)
	v := &victim{world: newWorld(t)}
	v.signer.AdmitGuests(&v.guests)
	_, hub := v.hub()
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	free.Close()
	request := &wire.Listen{Public: uint16(free.Addr().(*net.TCPAddr).Port)}
	if _, err := transport.Call[wire.Listening](t.Context(), v.ep, hub, wire.StreamListen, request); err != nil {
		t.Fatal(err)
	}
	v.startGuest(free.Addr().String(), 1)
	v.startGuest(free.Addr().String(), 1)

	data := make([]byte, 32<<20)
	rand.Read(data)
	set, err := staging.Build(t.Context(), []staging.Input{{Src: v.directory(map[string]string{"data": string(data)}), Dst: "."}}, staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	j := script("exec sleep 600")
	j.Want = 2
	j.Program.Root = set.Root()
	j.Program.Size = set.Payload()
	j.Program.Holders = []wire.NodeID{v.ep.ID()}
	j.Program.Swarm = 1
	v.agent.Swarms().SetSites(t.Context(), nil, 0, "")
	v.agent.Offer(j.ID, set.Set)
	v.submitSpec(j.Spec)
	defer v.cancel(j)
	for range j.Want {
		wait(v.world, func(e core.WorkerChanged) bool { return e.Change == job.Running })
	}
	links := v.agent.Swarms().Progress(j.ID).Links
	t.Logf("traffic: %+v", links)
	if !slices.ContainsFunc(links, func(l swarm.Link) bool { return l.From == wire.AllGuests }) {
		t.Error("no guest has served a piece")
	}
}

// A running installer can replace its directories by links at any time, so no other job's path may pass through them.
func TestGuestMountsNothingOfOtherJobs(t *testing.T) {
	t.Parallel()
	v := newVictim(t)
	other := script(`echo "$TREE"`)
	steps := []install.Step{{Argv: []string{"sh", "-c", `mkdir "$0/dir"; ln -s /usr "$0/link"`, install.Tree}}}
	v.addLayer(other, "", install.Recipe{Steps: steps, Env: []string{"TREE=" + install.Tree}}, map[string]string{})
	tree, refusal := v.run(other)
	if refusal != "" {
		t.Fatal(refusal)
	}
	for _, name := range []string{"dir", "link"} {
		j := script("echo done")
		j.Program.Script = &wire.Script{Scheduler: wire.Slurm, Submitted: &wire.Submitted{Root: "/project", From: "/project", Inputs: []string{"/stolen"}}}
		inputs := v.addFiles(j, map[string]string{wire.InputName(0): "->" + filepath.Join(strings.TrimSpace(tree), name)})
		v.mu.Lock()
		v.inputs = inputs
		v.mu.Unlock()
		_, refusal := v.run(j)
		golden.Check(t, name, refusal)
	}

	// A job's own input and environment are still mounted. The hook fails in order to show them.
	j := script("")
	j.once = true
	submitted := &wire.Submitted{Root: "/project", From: "/project", Inputs: []string{"/input"}, Environment: "/env"}
	j.Program.Script = &wire.Script{Scheduler: wire.Slurm, Submitted: submitted}
	inputs := v.addFiles(j, map[string]string{wire.InputName(0) + "/file": ""})
	v.mu.Lock()
	v.inputs = inputs
	v.mu.Unlock()
	v.addLayer(j, "", install.Recipe{Steps: steps, Env: []string{"VIRTUAL_ENV=" + install.Tree}}, map[string]string{})
	j.Program.Packages[0].Hook = []string{"/bin/sh", "-c", "echo /input/* /env/* >&2; exit 1"}
	_, refusal = v.run(j)
	golden.Check(t, "own files", refusal)
}

// The pilot neither waits for a named pipe that a job has left, nor reads a file of any size into its memory.
func TestGuestReadsOnlySmallFiles(t *testing.T) {
	t.Parallel()
	v := newVictim(t)
	step := func(text string) []install.Step {
		return []install.Step{{Argv: []string{"sh", "-c", text, install.Tree}}}
	}

	j := script("echo done")
	java := step(`cd "$0"; mkdir bin; touch bin/java; chmod +x bin/java; mkfifo release`)
	v.addLayer(j, "", install.Recipe{Steps: java, Env: []string{"PATH=" + install.Tree + "/bin:{PATH}"}}, map[string]string{})
	j.Program.Packages = append(j.Program.Packages, wire.Layer{Except: true, Needs: &wire.Needs{Java: 999, Lenient: true}})
	v.succeeds("the release file of Java", j)

	j = script("echo done")
	conda := step(`cd "$0"; mkdir -p etc/conda; mkfifo etc/conda/activate.d`)
	v.addLayer(j, "", install.Recipe{Steps: conda, Activate: install.Tree + "/etc/conda/activate.d"}, map[string]string{})
	v.succeeds("the directory of activation scripts", j)

	large := strings.Repeat("x", 5<<20)
	j = script("echo done")
	v.addLayer(j, "", install.Recipe{Steps: []install.Step{{Argv: []string{"true"}, Lacks: large}}}, map[string]string{})
	if _, refusal := v.run(j); refusal == "" {
		t.Error("the guest has read a recipe of 5 MiB")
	}
}
