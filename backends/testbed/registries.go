package testbed

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// condaRoot holds the environments of [Conda]. They stay for later tests, as Debian's packages do.
const condaRoot = "/opt/zorilla-testbed"

// Conda returns the directory of an environment with packages of conda-forge, which micromamba
// makes if it is not there. It is for programs that Debian has not, or that would change every
// login on the machine. Hosts that start afterwards see it.
func Conda(t testing.TB, name string, packages ...string) string {
	t.Helper()
	return madeBy(t, name, `micromamba create -y -q -p "$0" -c conda-forge "$@"`, packages...)
}

// madeBy returns a directory, which a line of sh makes at $0 if it is not there.
func madeBy(t testing.TB, name, line string, args ...string) string {
	t.Helper()
	Require(t)
	dir := filepath.Join(condaRoot, name)
	whole := filepath.Join(dir, ".whole")
	if _, err := os.Stat(whole); err == nil {
		return dir
	}
	if os.Getenv(Env) != "install" {
		t.Fatalf("%s is missing; %s=install makes it", dir, Env)
	}
	out, err := exec.CommandContext(t.Context(), "sh", append([]string{"-c", line, dir}, args...)...).CombinedOutput()
	if err == nil {
		err = os.WriteFile(whole, nil, 0o644)
	}
	if err != nil {
		t.Fatalf("make %s: %v\n%s", dir, err, out)
	}
	return dir
}

// Venv is [Conda] for a virtual environment of the system's Python, with packages that pip installs.
func Venv(t testing.TB, name string, packages ...string) string {
	t.Helper()
	return madeBy(t, name, `/usr/bin/python3 -m venv --without-pip "$0" && python3 -m pip --python "$0/bin/python" install -q pip "$@"`, packages...)
}

// Maven is [Conda] for a directory with the jars of an artefact and of all that it needs.
func Maven(t testing.TB, group, artefact, version string) string {
	t.Helper()
	pom := fmt.Sprintf(`<project><modelVersion>4.0.0</modelVersion><groupId>test</groupId><artifactId>test</artifactId><version>1</version>
<dependencies><dependency><groupId>%s</groupId><artifactId>%s</artifactId><version>%s</version></dependency></dependencies></project>`, group, artefact, version)
	return madeBy(t, artefact, `mkdir -p "$0" && cd "$0" && echo "$1" >pom.xml && mvn -q -B dependency:copy-dependencies -DoutputDirectory=.`, pom)
}
