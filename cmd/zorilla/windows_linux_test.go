package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/backends/testbed/wine"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
)

// TestWindows runs the scripts in testdata/windows, one at a time. Each has its own Windows machine, on which
// $WORK is the user's profile. The user has an SSH key, and has saved the sites lab and das of [atCluster] in
// AppData/Roaming/zorilla/sites.toml. The sites must be clean when a script ends.
//
// The scripts run on Linux, with the commands of [atCluster]. These two programs run on Windows:
//
//	zorilla ARG...        zorilla.exe; kill -INT is Ctrl-C
//	wine PROGRAM ARG...   another program, such as cmd or testdata/windows/wintool
//
// The command python installs Python for Windows with Zorilla's package, puts it on the PATH, and sets PYTHON to it.
//
// The scripts have these additional variables:
//
//	PROFILE    the Windows path of $WORK
//	WINEPATH   the directories that are added to the PATH of Windows
//	LAB, DAS   the addresses of the SSH host and of the cluster's head node, for the user alice
func TestWindows(t *testing.T) {
	long.Require(t)
	wine.Require(t)
	testbed.Require(t, "curl")
	t.Parallel()

	drive := t.TempDir()
	programs := filepath.Join(drive, "Program Files", "Zorilla")
	users := filepath.Join(drive, "users")
	if err := errors.Join(os.MkdirAll(programs, 0o755), os.Mkdir(users, 0o755)); err != nil {
		t.Fatal(err)
	}
	installOnWindows(t, programs)
	grid := testbed.Clusters(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 1, Shared: "/shared"})

	p := gridParams(t, grid, "windows")
	p.WorkdirRoot = users
	addPackageTools(t, &p)
	p.Cmds["python"] = func(ts *testscript.TestScript, _ bool, _ []string) {
		dir := testbed.Conda(t, "windows-python", "--platform", "win-64", "python=3.11", "cloudpickle")
		ts.Setenv("PYTHON", filepath.Join(dir, "python.exe"))
		addToPath(ts, dir)
		ts.Setenv("PYTHONDONTWRITEBYTECODE", "1")

		source, err := filepath.Abs("../../launcher/python")
		ts.Check(err)

		// On Linux, micromamba puts the packages without compiled code into Linux's directory.
		ts.Setenv("PYTHONPATH", "Z:"+source+";Z:"+filepath.Join(dir, "lib", "python3.11", "site-packages"))
	}

	var one sync.Mutex
	setup := p.Setup
	p.Setup = func(e *testscript.Env) error {
		t := e.T().(testing.TB)
		one.Lock()
		t.Cleanup(one.Unlock)
		t.Cleanup(func() { grid.NoLeftovers(t) })
		e.Defer(func() { killLeftovers(e.WorkDir) })

		machine := wine.Start(t, grid.Net, e.WorkDir)
		grid.InstallKeys(t, e.WorkDir)
		e.Setenv("PATH", filepath.Join(e.WorkDir, ".bin")+":"+e.Getenv("PATH"))
		e.Setenv("PROFILE", machine.Path(e.WorkDir))
		e.Setenv("WINEPATH", machine.Path(programs))
		e.Setenv("LAB", grid.Plain.Addr)
		e.Setenv("DAS", grid.Clusters[0].Head.Addr)

		start := "#!/bin/sh\nexec " + strings.Join(machine.Command(context.Background()).Args, " ")
		for name, text := range map[string]string{
			".bin/client":                        "#!/bin/sh\nexec " + strings.Join(grid.Command(context.Background(), `"$@"`).Args, " "),
			".bin/wine":                          start + ` "$@"`,
			".bin/zorilla":                       fmt.Sprintf(`%s '%s\zorilla.exe' "$@"`, start, machine.Path(programs)),
			"AppData/Roaming/zorilla/sites.toml": gridSites(grid),
		} {
			path := filepath.Join(e.WorkDir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), gattest.WriteProgram(path, []byte(text), 0o700)); err != nil {
				return err
			}
		}
		return setup(e)
	}
	testscript.Run(t, p)
}

// installOnWindows builds zorilla.exe and wintool.exe in dir, and puts the pilot for Linux beside them.
func installOnWindows(t *testing.T, dir string) {
	t.Helper()
	build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", dir, ".", "./testdata/windows/wintool")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=windows", "GOARCH=amd64")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build zorilla.exe: %v\n%s", err, out)
	}

	pilot, err := buildPilot()
	if err == nil {
		err = os.Link(pilot.Path, filepath.Join(dir, binary.LocalName))
	}
	if err != nil {
		t.Fatal(err)
	}
}
