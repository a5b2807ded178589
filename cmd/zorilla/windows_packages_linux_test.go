package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// addToPath adds a directory to the PATH of Windows.
func addToPath(ts *testscript.TestScript, dir string) {
	ts.Setenv("WINEPATH", ts.Getenv("WINEPATH")+";Z:"+dir)
}

// addPackageTools adds two commands to the scripts of [TestWindows], whose machines reach no registry:
//
//	uv          puts uv and Python on the PATH of Windows, and gives uv wheels of markupsafe for Windows and Linux
//	micromamba  puts micromamba on that PATH, and sets LINUX_MICROMAMBA to a build for the sites
func addPackageTools(t *testing.T, p *testscript.Params) {
	p.Cmds["uv"] = func(ts *testscript.TestScript, _ bool, _ []string) {
		addToPath(ts, testbed.Conda(t, "windows-python", "--platform", "win-64", "python=3.11", "cloudpickle"))
		wheel := testbed.Wheels(t, "wheels-windows-uv", "3.11", "win_amd64", "uv")
		ts.Check(ts.Exec("sh", "-c", `cd "$WORK" && python3 -m zipfile -e "$0"/*.whl .uv && mv .uv/*.data/scripts .uv/bin`, wheel))
		addToPath(ts, filepath.Join(ts.Getenv("WORK"), ".uv", "bin"))
		ts.Setenv("PYTHONDONTWRITEBYTECODE", "1")

		const compiled = "markupsafe==3.0.2"
		ts.Check(ts.Exec("sh", "-c", `mkdir "$WORK/.wheels" && for dir; do ln -s "$dir"/*.whl "$WORK/.wheels"; done`, "sh",
			testbed.Wheels(t, "wheels-windows", "3.11", "win_amd64", compiled),
			testbed.Wheels(t, "wheels-linux", "3.11", "manylinux2014_x86_64", compiled),
			testbed.Wheels(t, "wheels-uv", "3.11", "musllinux_1_1_x86_64", "uv")))
		settings := "no-index = true\nfind-links = ['" + ts.Getenv("PROFILE") + "\\.wheels']\n"
		ts.Check(os.WriteFile(filepath.Join(ts.Getenv("WORK"), "uv.toml"), []byte(settings), 0o644))
		ts.Setenv("UV_CONFIG_FILE", ts.Getenv("PROFILE")+`\uv.toml`)
	}

	p.Cmds["micromamba"] = func(ts *testscript.TestScript, _ bool, _ []string) {
		addToPath(ts, filepath.Join(testbed.Conda(t, "windows-micromamba", "--platform", "win-64", "micromamba"), "Library", "bin"))

		// The _wgetenv_s of Wine 8 fails for micromamba. The package comes with Microsoft's libraries.
		for _, library := range []string{"ucrtbase", "msvcp140", "vcruntime140", "vcruntime140_1"} {
			ts.Check(ts.Exec("wine", "reg", "add", `HKCU\Software\Wine\AppDefaults\micromamba.exe\DllOverrides`, "/v", library, "/d", "native"))
		}

		own, err := exec.LookPath("micromamba")
		ts.Check(err)
		ts.Setenv("LINUX_MICROMAMBA", own)
	}
}
