package testbed

import (
	"fmt"
	"testing"
)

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
