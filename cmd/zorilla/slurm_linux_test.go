package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

func TestSubmittedOverSites(t *testing.T) {
	submitOverSites(t, "submitted", func() []string { return nil })
}

func TestSubmittedAtSlurm(t *testing.T) {
	long.Require(t)
	atCluster(t, testbed.Slurm, "submitted_queue")
}

// TestSubmitters runs the real Snakemake, submitit, Parsl and Nextflow.
func TestSubmitters(t *testing.T) {
	submitOverSites(t, "submitters", func() []string {
		busy, _ := filepath.Abs("testdata/submitters/busy.sh")
		testbed.Require(t, "openjdk-17-jre-headless") // the Groovy of this Nextflow cannot read the classes of a newer Java
		return []string{
			"BUSY=" + busy,
			"SNAKEMAKE=" + testbed.Venv(t, "snakemake", "snakemake", "snakemake-executor-plugin-slurm"),
			"SUBMITIT=" + testbed.Venv(t, "submitit", "submitit", "hydra-submitit-launcher"),
			"PARSL=" + testbed.Venv(t, "parsl", "parsl"),
			"NEXTFLOW=" + testbed.Maven(t, "io.nextflow", "nextflow", "22.10.7"),
			"JAVA=/usr/lib/jvm/java-17-openjdk-" + runtime.GOARCH + "/bin/java",
		}
	})
}

// submitOverSites runs the scripts in testdata/dir with the sites east and west. These are hosts with two
// slots each that cannot see the script's directory. The scripts have this additional command:
//
//	on HOST LINE [FILE]   runs a shell command as root, with the contents of FILE in $0
func submitOverSites(t *testing.T, dir string, install func() []string) {
	long.Require(t)
	env := install()
	for _, name := range []string{"SSL_CERT_FILE", "SSL_CERT_DIR"} { // for tools that download packages
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	wan := testbed.WideArea(t, testbed.Place{Name: "east"}, testbed.Place{Name: "west"})
	var sites string
	for _, s := range wan.Sites {
		sites += fmt.Sprintf("[site.%s]\nurl = 'ssh://alice@%s'\nuse = 'all'\ncores = 2\nslots = 2\n", s.Name, s.Head.Addr)
	}
	p := params(t, "testdata/"+dir)
	p.Cmds["on"] = func(ts *testscript.TestScript, _ bool, args []string) {
		argv := []string{"sh", "-c", args[1]}
		if len(args) > 2 {
			argv = append(argv, ts.ReadFile(args[2]))
		}
		_, err := wan.Host(args[0]).Exec(remoteContext(ts), argv...)
		ts.Check(err)
	}
	runIn(t, wan.Net, p, sites, env)
}
