package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// TestGuestBehindNAT gives its scripts the sites lab, a public hub, and das, a cluster whose firewall admits
// only SSH. The launcher and the host flat1 are behind different NATs. The scripts have these additional
// commands:
//
//	join FILE   starts zorilla join on flat1, with the token that zorilla invite has written to FILE
//	guestexit   waits until zorilla join has exited with status 0, or with another if negated, and prints its output
func TestGuestBehindNAT(t *testing.T) {
	long.Require(t)
	t.Parallel()
	w := testbed.WideArea(t,
		testbed.Place{Name: "lab", Inbound: testbed.Anything},
		testbed.Place{Name: "das", Inner: 1, Cluster: testbed.Spec{System: testbed.Slurm}},
		testbed.Place{Name: "flat", Inner: 1, Outbound: testbed.RandomPorts, Inbound: testbed.Nothing})
	lab := w.Sites[0].Head
	das := w.Sites[1].Cluster
	flat := w.Sites[2].Inner[0]
	const program = "/run/zorilla"

	var guest *exec.Cmd
	var output bytes.Buffer
	p := params(t, filepath.Join("testdata", "nat"))
	p.Cmds["join"] = func(ts *testscript.TestScript, _ bool, args []string) {
		_, token, _ := strings.Cut(ts.ReadFile(args[0]), "zorilla join ")
		token, _, _ = strings.Cut(token, "\n")
		copyTestBinary(t, flat, program)
		ts.Defer(func() { e2e.OnHost(t, flat, `rm "$1"`, program) })
		guest = exec.CommandContext(t.Context(), program, "join", "--cores", "1", "-")
		guest.Stdin = strings.NewReader(token + "\n")
		guest.Stdout = &output
		guest.Stderr = &output
		ts.Check(flat.Start(flat.User, guest))
	}
	p.Cmds["guestexit"] = func(ts *testscript.TestScript, neg bool, _ []string) {
		err := guest.Wait()
		fmt.Fprint(ts.Stdout(), output.String())
		output.Reset()
		if neg != (err != nil) {
			ts.Fatalf("zorilla join has ended with the error %v", err)
		}
	}
	sites := fmt.Sprintf("[site.lab]\nurl = 'ssh://%s@%[2]s'\nuse = 'all'\nslots = 1\npublic = '%[2]s:7420'\n", lab.User, lab.Addr)
	sites += fmt.Sprintf("[site.das]\nurl = %q\npilots = 1\nslots = 1\n", e2e.QueueURL(das))
	runIn(t, w.Net, p, sites, nil)
}

// copyTestBinary copies this program to a host.
func copyTestBinary(t *testing.T, h *testbed.Host, path string) {
	self, err := os.Open("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	defer self.Close()
	cmd := exec.CommandContext(t.Context(), "/usr/bin/install", "-m", "755", "/dev/stdin", path)
	cmd.Stdin = struct{ *os.File }{self} // hide the file, so that the host gets a pipe
	if err = h.Start("root", cmd); err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		t.Fatal(err)
	}
}
