package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/arcce"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/backends/testbed/kubernetes"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/backends/testbed/unicorex"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// leftOut has the reason for each command in a remote block that the testbed cannot serve. The key is a part of
// the command's line. All other commands run.
var leftOut = map[string]string{
	"--site ec2://":           "needs the EC2 backend, which only launcher/e2e/clouds builds",
	"bioconda::":              "the tests use no channel but conda-forge",
	"zorilla slurm snakemake": "takes minutes; TestSubmitters runs it",
	"python sweep.py":         "takes minutes; TestSubmitters runs it",
	"python parsl_app.py":     "takes minutes; TestSubmitters runs it",
	"zorilla slurm nextflow":  "takes minutes; TestSubmitters runs it",
}

// scaledDown has pairs of a text in the guide and its replacement, which fits the testbed.
var scaledDown = []string{
	"--array 1-1000 ", "--array 1-20 ",
	"--array 1-100 ", "--array 1-20 ",
	" 32 ", " 4 ",
	"-np 8 ", "-np 4 ",
	"-n 8 ", "-n 2 ",
	"-n 4 --gpus", "-n 2 --gpus",
	"me@", "alice@",
	"queue=long", "queue=batch",
}

// Commands that save the sites which most pages assume. The machine of the testbed may be busy, so lab ignores its load.
const (
	addLab = "zorilla sites add lab --set use=all\n"
	addDAS = "zorilla sites add das\n"
)

// guideCluster is the cluster das.
var guideCluster = testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 2, Shared: "/shared", LimitMemory: true}

// TestGuideRemoteCommands runs the remote blocks of each page in order, in one shell, against real servers.
func TestGuideRemoteCommands(t *testing.T) {
	long.Require(t)
	unused := make(map[string]bool)
	for part := range leftOut {
		unused[part] = true
	}

	for _, d := range readDocuments(t) {
		var commands strings.Builder
		for _, b := range d.blocks {
			if b.language != "sh" || b.option != "remote" {
				continue
			}
			for line := range strings.Lines(b.text) {
				if part := leftOutPart(line); part != "" {
					delete(unused, part)
					t.Logf("%s: left out %q: %s", d.path, line, leftOut[part])
				} else {
					commands.WriteString(line)
				}
			}
		}
		if commands.Len() == 0 {
			continue
		}

		page := strings.TrimSuffix(filepath.Base(d.path), ".md")
		t.Run(page, func(t *testing.T) { readerOf(t, page).run(commands.String()) })
	}

	for part := range unused {
		t.Errorf("no remote block contains %q: remove it from leftOut", part)
	}
}

// leftOutPart returns the key of leftOut that a line contains, or "".
func leftOutPart(line string) string {
	for part := range leftOut {
		if strings.Contains(line, part) {
			return part
		}
	}
	return ""
}

// TestGuideRemoteResources checks the promises of clusters.md for a saved site. Slurm's default memory is too
// little for these workers, and a node has room for only one.
func TestGuideRemoteResources(t *testing.T) {
	long.Require(t)
	r := newGuideReader(t, testbed.Clusters(t, guideCluster))
	r.run(addDAS + `
zorilla run --array 1-3 'test -n "$CUDA_VISIBLE_DEVICES"' && exit 1
zorilla rerun --memory 4GB --gpus 1

zorilla up -n 2 --memory 4GB
zorilla run -n 2 --memory 4GB true
zorilla down

status=0
zorilla run --memory 1TB true 2>../refused || status=$?
cat ../refused
test $status = 3
grep -e --memory ../refused
`)
}

// readerOf starts the servers that a page assumes, and returns a reader who has its prerequisites.
func readerOf(t *testing.T, page string) *guideReader {
	if r := readerAtOtherMiddleware(t, page); r != nil {
		return r
	}
	if page == "mpi" || page == "packages" {
		testbed.Require(t, "openmpi-bin", "libopenmpi-dev", "gcc")
	}
	grid := testbed.Clusters(t, guideCluster)
	r := newGuideReader(t, grid)
	r.setup = addLab + addDAS

	switch page {
	case "README":
		r.setup += "cp sim.py square.py\n"
	case "tutorial", "hosts":
		r.setup = ""
	case "clusters", "schedulers":
		e2e.Masquerade(t, grid.Clusters[0])
		r.setup = ""
		r.replace("me.example.org", grid.AddressFor(t, grid.Clusters[0].Head))
		r.before("zorilla run --site strict", "zorilla sites add strict das --set hub=public")
	case "data":
		head := grid.Clusters[0].Head
		e2e.OnHostAs(t, head, head.User, `mkdir -p /shared/data/ref && cd /shared/data && echo @a >a.fq && echo @b >b.fq && echo ACGT >ref/genome.fa &&
			printf 'sample,r1,r2\nab,a.fq,b.fq\n' >samples.csv`)
		r.replace("das:/data", "das:/shared/data")
		r.cleanup = "zorilla run --site ssh://das rm -r /shared/data"
	case "guests":
		r.setup = addLab
		r.replace("laptop.example.org", grid.AddressFor(t, grid.Plain))
		r.before("zorilla invite --list", "join_as_guest 1; join_as_guest 2")
		r.cleanup = "zorilla down; wait"
	case "pipelines":
		r.replace("das:/scratch/me", "das:/shared")
		r.programsLeave = "/shared/prepared /shared/scores"
	case "laptop":
		r.before("zorilla attach", "start_sweep das; kill_launcher")
	case "logins":
		r.before("zorilla attach", "start_sweep lab")
		r.cleanup = "wait $!"
	case "mpi", "packages":
		for _, node := range grid.Clusters[0].Nodes {
			node.Run(t, "mount -o remount,size=4g /tmp") // room for R
		}
		r.online = true
		r.env = append(r.env, "UV="+testbed.Venv(t, "uv", "uv")+"/bin/uv")
		r.setup = "zorilla sites add lab --set use=all --set cores=5\n" + addDAS + "write_programs\n"
		r.before("zorilla run --site das -n 2 --gpus", "make_uv_project")
	}
	if page == "packages" {
		r.programsLeave = "/tmp/hsperfdata_alice" // conda's R starts the node's Java
	}
	return r
}

// readerAtOtherMiddleware is like readerOf for the pages about one middleware. It returns nil for other pages.
func readerAtOtherMiddleware(t *testing.T, page string) (r *guideReader) {
	// addGrid saves the site grid. The host lab is its public hub, and has too little memory for tasks.
	addGrid := func(url string) {
		r.setup = fmt.Sprintf("zorilla sites add lab --set public=%s:7420 --set memory=100MB\n", r.grid.Plain.Addr)
		r.setup += fmt.Sprintf("zorilla sites add grid %s --set pilots=1\n", url)
		r.replace("--site grid", "--site grid --memory 500MB")
	}

	switch page {
	case "htcondor":
		r = newGuideReader(t, testbed.Clusters(t, testbed.Spec{Name: "ap", System: testbed.Condor, Nodes: 1}))
	case "oar":
		r = newGuideReader(t, testbed.Clusters(t, testbed.Spec{Name: "frontend", System: testbed.OAR, Nodes: 1, Shared: "/home"}))
		r.replace("python3 sim.py", "echo") // these nodes have no Python
	case "grids":
		r = newGuideReader(t, gatekeeper.Grid(t, testbed.Spec{Name: "aster", System: testbed.Slurm, Nodes: 1}))
		cluster := r.grid.Clusters[0]
		ca := gatekeeper.NewCA(t, "testbed")
		gatekeeper.Start(t, cluster.Head, ca)
		ca.Install(t, r.home, ca.Issue(t, gatekeeper.User))
		e2e.Masquerade(t, cluster)
		addGrid("gram://aster/jobmanager-slurm")
		r.lingers = true
	case "arc":
		r = newGuideReader(t, testbed.Clusters(t))
		ce := arcce.Start(t, r.grid, "bookworm")
		ce.WriteCredentials(t, r.home)
		r.env = append(r.env, "BEARER_TOKEN_FILE="+filepath.Join(r.home, "token"))
		addGrid("arc://" + ce.Addr)
	case "unicore":
		unicorex.Require(t)
		r = newGuideReader(t, testbed.Clusters(t))
		r.setup = fmt.Sprintf("zorilla sites add hpc '%s' --set pilots=1\n", unicorex.Start(t, r.grid.Plain).URL("ssh_key=ed25519"))
	case "kubernetes":
		if _, err := os.Stat("/sys/fs/cgroup/memory"); err != nil {
			t.Skip("needs cgroup v1")
		}
		r = newGuideReader(t, testbed.Clusters(t))
		cluster := kubernetes.Start(t, r.grid)
		cluster.Install(t, r.home)
		r.setup = "printf '#!/bin/sh\\n' >simulate; chmod +x simulate\n"
		r.replace("k8s://nautilus/my-lab", kubernetes.URL)
		r.replace("python:3.13-slim", cluster.Image(t))
		r.replace("python3 sim.py", "./simulate") // the testbed's image has no Python
	}
	return r
}

// A guideReader is a user who types the commands of a page. The user's ssh configuration has the host lab and
// the head node of each cluster.
type guideReader struct {
	t    *testing.T
	grid *testbed.Grid
	home string

	setup, cleanup string   // shell commands that run before and after those of the page
	replacements   []string // pairs that apply after those of scaledDown
	env            []string
	programsLeave  string // a directory that the page's own programs leave on hosts, or empty
	online         bool   // the commands reach package registries, but only the SSH servers of the testbed
	lingers        bool   // the middleware's own processes outlive a job, so only lab is checked for leftovers
}

func newGuideReader(t *testing.T, grid *testbed.Grid) *guideReader {
	return &guideReader{t: t, grid: grid, home: t.TempDir()}
}

func (r *guideReader) replace(text, with string) { r.replacements = append(r.replacements, text, with) }

// before inserts commands before the page's command that starts with the given text.
func (r *guideReader) before(start, commands string) { r.replace(start, commands+"\n"+start) }

// run runs commands in a new project, and checks that they leave nothing behind.
func (r *guideReader) run(commands string) {
	t := r.t
	pilot, err := buildPilot()
	if err != nil {
		t.Fatal(err)
	}
	source, _ := filepath.Abs(".")
	project := filepath.Join(r.home, "project")
	writeProject(t, project)
	r.configureHosts()

	commands = strings.NewReplacer(scaledDown...).Replace(commands)
	commands = strings.NewReplacer(r.replacements...).Replace(commands)
	script := `. "$SOURCE/testdata/guide/remote.sh"; set -x` + "\n" + r.setup + commands + r.cleanup
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := r.grid.Command(ctx, "unshare", "--mount", "sh", "-ec", `mount --bind "$HOME/hosts" /etc/hosts; `+script)
	if r.online {
		cmd = exec.CommandContext(ctx, "sh", "-ec", script)
	}
	cmd.Dir = project
	cmd.WaitDelay = 10 * time.Second
	cmd.Env = append(readerEnv(t, r.home), "XDG_STATE_HOME="+filepath.Join(r.home, ".state"), "ZORILLA_PILOT="+pilot.Path, "SOURCE="+source)
	cmd.Env = append(cmd.Env, r.env...)

	defer killLeftovers(r.home)
	cmd.Stdout = t.Output()
	cmd.Stderr = t.Output()
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}

	if r.programsLeave != "" {
		for _, h := range r.grid.Hosts() {
			h.Run(t, "rm -rf "+r.programsLeave)
		}
	}
	if r.lingers {
		r.grid.Plain.NoLeftovers(t)
	} else {
		r.grid.NoLeftovers(t)
	}
}

// configureHosts writes the user's ssh configuration, and a file that resolves the names of the testbed's hosts.
func (r *guideReader) configureHosts() {
	logins := map[string]*testbed.Host{"lab": r.grid.Plain}
	for _, c := range r.grid.Clusters {
		logins[c.Spec.Name] = c.Head
	}
	var config string
	for name, h := range logins {
		address := h.Addr
		if r.online {
			address = fmt.Sprintf("127.0.0.1\nPort %d", r.grid.ForwardSSH(r.t, h))
		}
		config += fmt.Sprintf("Host %s %[1]s.example.org\nHostName %s\nHostKeyAlias %s\nUser %s\n", name, address, h.Addr, h.User)
	}

	hosts := "127.0.0.1 localhost\n"
	for name, address := range r.grid.Names() {
		hosts += address + " " + name + "\n"
	}

	r.grid.InstallKeys(r.t, r.home)
	for name, text := range map[string]string{".ssh/config": config, "hosts": hosts} {
		if err := os.WriteFile(filepath.Join(r.home, name), []byte(text), 0o644); err != nil {
			r.t.Fatal(err)
		}
	}
}
