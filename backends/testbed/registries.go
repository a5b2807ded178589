package testbed

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// condaRoot contains the environments of [Conda]. Like Debian packages, they remain installed for later
// tests.
const condaRoot = "/opt/zorilla-testbed"

// Conda returns the directory of an environment with the given conda-forge packages, and creates it with
// micromamba if it is missing. It is for programs that Debian lacks, or whose Debian packages would affect
// every login on the machine. Hosts that start afterwards can use the environment.
func Conda(t testing.TB, name string, packages ...string) string {
	t.Helper()
	dir, err := TryConda(t, name, packages...)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// TryConda is like [Conda], but returns an error if the environment is unavailable.
func TryConda(t testing.TB, name string, packages ...string) (string, error) {
	t.Helper()
	return ensureDir(t, name, `micromamba create -y -q -p "$0" -c conda-forge "$@"`, packages...)
}

// Wheels is like [Conda], but returns a directory with the wheels of some Python packages. They are for a version of
// Python on a platform such as "win_amd64".
func Wheels(t testing.TB, name, python, platform string, packages ...string) string {
	t.Helper()
	args := append([]string{"--python-version", python, "--platform", platform}, packages...)
	dir, err := ensureDir(t, name, `python3 -m pip download -q --only-binary :all: --no-deps -d "$0" "$@"`, args...)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// ensureDir returns the directory for name in condaRoot. If it is missing, ensureDir creates it by running the
// shell command line with the directory as $0.
func ensureDir(t testing.TB, name, line string, args ...string) (string, error) {
	t.Helper()
	Require(t)
	dir := filepath.Join(condaRoot, name)
	marker := filepath.Join(dir, ".whole")
	if _, err := os.Stat(marker); err == nil {
		return dir, nil
	}
	if os.Getenv(Env) != "install" {
		return "", fmt.Errorf("%s is missing; set %s=install to create it", dir, Env)
	}
	out, err := exec.CommandContext(t.Context(), "sh", append([]string{"-c", line, dir}, args...)...).CombinedOutput()
	if err == nil {
		err = os.WriteFile(marker, nil, 0o644)
	}
	if err != nil {
		return "", fmt.Errorf("create %s: %w\n%s", dir, err, out)
	}
	return dir, nil
}

// Venv is like [Conda], but creates a virtual environment of the system's Python and installs the packages
// with pip.
func Venv(t testing.TB, name string, packages ...string) string {
	t.Helper()
	dir, err := TryVenv(t, name, packages...)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// TryVenv is like [Venv], but returns an error if the environment is unavailable.
func TryVenv(t testing.TB, name string, packages ...string) (string, error) {
	t.Helper()
	return ensureDir(t, name, `/usr/bin/python3 -m venv --without-pip "$0" && python3 -m pip --python "$0/bin/python" install -q pip "$@"`, packages...)
}

// Maven is like [Conda], but returns a directory with the jars of an artifact and its dependencies.
func Maven(t testing.TB, group, artefact, version string) string {
	t.Helper()
	pom := fmt.Sprintf(`<project><modelVersion>4.0.0</modelVersion><groupId>test</groupId><artifactId>test</artifactId><version>1</version>
<dependencies><dependency><groupId>%s</groupId><artifactId>%s</artifactId><version>%s</version></dependency></dependencies></project>`, group, artefact, version)
	dir, err := ensureDir(t, artefact, `mkdir -p "$0" && cd "$0" && echo "$1" >pom.xml && mvn -q -B dependency:copy-dependencies -DoutputDirectory=.`, pom)
	if err != nil {
		t.Fatal(err)
	}
	return dir
}
