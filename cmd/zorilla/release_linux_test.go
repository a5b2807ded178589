package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/backends/testbed/wine"
)

// tutorialTimeout limits one installation and the tutorial that follows it.
const tutorialTimeout = 10 * time.Minute

// TestRelease builds the files of a release from the working tree, installs them as a user would, and follows the
// tutorial. Its shell functions are in testdata/release.sh.
func TestRelease(t *testing.T) {
	long.Require(t)
	testbed.Require(t, "git")
	if runtime.GOARCH != "amd64" {
		t.Skip("runs programs for x86-64")
	}

	work := t.TempDir()
	dist := filepath.Join(work, "dist")
	runLogged(t, exec.CommandContext(t.Context(), "bash", "-ec", releaseScript(t, "build"), "bash", work))

	t.Run("identical", func(t *testing.T) {
		runLogged(t, exec.CommandContext(t.Context(), "bash", "-ec", releaseScript(t, "build_again"), "bash", work))
	})
	t.Run("archive", func(t *testing.T) { tutorialOnDebian(t, dist, "install_archive") })
	t.Run("wheel", func(t *testing.T) { tutorialOnDebian(t, dist, "install_wheel") })
	t.Run("windows", func(t *testing.T) { tutorialOnWindows(t, dist) })
}

// tutorialOnDebian follows the tutorial as an ordinary user of a minimal Debian, which has neither Go nor the source.
func tutorialOnDebian(t *testing.T, dist, install string) {
	reader := newGuideReader(t, testbed.Clusters(t, guideCluster))
	reader.configureHosts()
	laptop := reader.grid.Boot(t, testbed.Server{
		Name: "laptop",
		Root: testbed.Root{Release: "bookworm", Packages: []string{"python3-venv"}},
		Mounts: map[string]string{
			"/opt/dist":   dist,
			"/opt/reader": reader.home,
			"/opt/wheels": testbed.Wheels(t, "wheels-cloudpickle", "3.11", "any", "cloudpickle"),
		},
	})[0]
	laptop.Run(t, "cp -R /opt/reader/.ssh ~alice && chown -R alice ~alice")

	ctx, cancel := context.WithTimeout(t.Context(), tutorialTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/bin/bash", "-ec", releaseScript(t, install)+tutorialScript(t))
	cmd.Stdout = t.Output()
	cmd.Stderr = t.Output()
	cmd.WaitDelay = time.Minute
	if err := laptop.Start(laptop.User, cmd); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}

	reader.grid.Plain.NoLeftovers(t)
	reader.grid.Clusters[0].NoLeftovers(t)
}

// tutorialOnWindows follows the tutorial with zorilla.exe and Python for Windows. The shell runs on Linux.
func tutorialOnWindows(t *testing.T, dist string) {
	reader := newGuideReader(t, testbed.Clusters(t, guideCluster))
	reader.home = filepath.Join(reader.home, "users", "alice")
	reader.configureHosts()
	machine := wine.Start(t, reader.grid.Net, reader.home)
	python := testbed.Conda(t, "windows-python", "--platform", "win-64", "python=3.11", "cloudpickle")

	// Wine cannot create the junction zorilla-last.
	tutorial := strings.ReplaceAll(tutorialScript(t), "zorilla-last", "$(ls -dt zorilla-runs/* | head -n 1)")

	ctx, cancel := context.WithTimeout(t.Context(), tutorialTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", releaseScript(t, "install_on_windows")+tutorial, "bash", dist, python)
	cmd.Dir = reader.home
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"),
		"WINE=" + strings.Join(machine.Command(ctx).Args, " "),
		`WINEPATH=C:\users\alice\.local\bin;C:\Python`,
	}
	runLogged(t, cmd)
	reader.grid.NoLeftovers(t)
}

// releaseScript returns a script that passes its arguments to a function of testdata/release.sh.
func releaseScript(t *testing.T, function string) string {
	t.Helper()
	functions, err := os.ReadFile("testdata/release.sh")
	if err != nil {
		t.Fatal(err)
	}
	return string(functions) + function + ` "$@"` + "\n"
}

// tutorialScript returns all commands of the tutorial, including those for other machines.
func tutorialScript(t *testing.T) string {
	tutorial := readDocument(t, "docs/tutorial.md")
	for i, b := range tutorial.blocks {
		if b.option == "remote" {
			tutorial.blocks[i].option = ""
		}
	}
	return strings.NewReplacer(scaledDown...).Replace(pageScript(t, tutorial))
}

// runLogged runs a command that must succeed, and logs its output.
func runLogged(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	cmd.Stdout = t.Output()
	cmd.Stderr = t.Output()
	cmd.WaitDelay = time.Minute
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
}
