package main

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

func TestPythonVersion(t *testing.T) {
	for in, want := range map[string]string{
		"v1.2.3":                             "1.2.3",
		"v1.2.3-rc.1":                        "1.2.3rc1",
		"v1.2.3-beta2":                       "1.2.3b2",
		"v0.0.0-20261222130000-0123456789ab": "0.0.0.dev20261222130000",
		"v1.2.4-0.20261222130000-0123456789ab+dirty": "1.2.4.dev20261222130000",
		"(devel)": "0.0.0.dev0",
		"":        "0.0.0.dev0",
	} {
		if got := pythonVersion(in); got != want {
			t.Errorf("pythonVersion(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestNotices(t *testing.T) {
	source := fstest.MapFS{"license.go": {Data: []byte("source code")}}
	if text, err := noticesOf("m@v1", source); err == nil {
		t.Errorf("a module without a licence has the notices %q", text)
	}

	for _, name := range []string{"LICENSE", "NOTICE.txt", "internal/copied/License-MIT"} {
		data := []byte("text of " + name)
		source[name] = &fstest.MapFile{Data: data}
		if text, err := noticesOf("m@v1", source); err != nil || !bytes.Contains(text, data) {
			t.Errorf("the notices lack %s: %q, %v", name, text, err)
		}
	}
}

// TestPipInstallFromClone installs the Python package as the README says, and starts the program by both of
// its names. A script replaces the go command, so nothing is compiled.
func TestPipInstallFromClone(t *testing.T) {
	if runtime.GOOS == "windows" || wheelTags[thisPlatform] == "" {
		t.Skip("uses shell scripts as programs")
	}
	t.Chdir("../..")
	dir := t.TempDir()
	name, err := writeWheel(dir, contents{
		platform: thisPlatform,
		version:  "v1.2.3",
		programs: []file{{"zorilla", 0o755, []byte("#!/bin/sh\necho \"$0\" \"$@\"\n")}},
		shared:   []file{{"man/man1/zorilla.1", 0o644, nil}},
	})
	if err != nil {
		t.Fatal(err)
	}
	wheel := filepath.Join(dir, name)
	checkRecord(t, wheel)

	fakeGo := `#!/bin/sh
[ -f go.mod ] && [ "$1 $2 $3 $4" = "run ./cmd/zorilla-release wheel --out" ] && cp "$WHEEL" "$5" && echo "$5/${WHEEL##*/}"
`
	if err := os.WriteFile(filepath.Join(dir, "go"), []byte(fakeGo), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("WHEEL", wheel)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("PYTHONDONTWRITEBYTECODE", "1")
	t.Setenv("RUSTUP_HOME", dir) // pip asks rustc for its version, which makes rustup write its settings

	// Using the pip outside the environment saves several seconds.
	env := filepath.Join(dir, "env")
	if out, err := exec.Command("sh", "-c", `python3 -m venv --without-pip "$0" && python3 -m pip --python "$0" --version`, env).CombinedOutput(); err != nil {
		t.Skipf("needs Python with venv and pip 22.3: %v: %s", err, out)
	}
	bin := filepath.Join(env, "bin")
	pip := exec.Command("python3", "-m", "pip", "--python", env, "install", "--no-index", "--no-deps", "--no-cache-dir", "--disable-pip-version-check", "./launcher/python")
	if out, err := pip.CombinedOutput(); err != nil {
		t.Fatalf("pip install: %v\n%s", err, out)
	}
	if _, err := os.Stat(filepath.Join(env, "share", "man", "man1", "zorilla.1")); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"zorilla", "zorilla-grid"} {
		out, err := exec.Command(filepath.Join(bin, name), "run", "a b").Output()
		if want := filepath.Join(bin, "zorilla") + " run a b\n"; err != nil || string(out) != want {
			t.Errorf("%s: %v, %q, want %q", name, err, out, want)
		}
	}
}

// TestInstall installs Zorilla from a copy of the source, removes the copy, and checks that the programs are
// complete. It compiles for two architectures.
func TestInstall(t *testing.T) {
	long.Require(t)
	skip.UnlessLinux(t, "the test runs the Linux program")
	clone := filepath.Join(t.TempDir(), "clone")
	bin := t.TempDir()
	if out, err := exec.Command("cp", "-R", "../..", clone).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Chdir(clone)
	if status := run(t.Context(), []string{"install", "--dir", bin}); status != 0 {
		t.Fatalf("install exited with status %d", status)
	}
	t.Chdir(t.TempDir())
	if err := os.RemoveAll(clone); err != nil {
		t.Fatal(err)
	}

	cache := t.TempDir()
	zorilla := exec.Command(filepath.Join(bin, "zorilla"), "run", "echo", "worked")
	zorilla.Env = []string{"PATH=/bin", "HOME=" + t.TempDir(), "XDG_CACHE_HOME=" + cache}
	if out, err := zorilla.Output(); err != nil || string(out) != "worked\n" {
		t.Errorf("zorilla run: %v, output %q", err, out)
	}
	// The local site unpacks the embedded pilot into the cache.
	pilots, _ := filepath.Glob(filepath.Join(cache, "zorilla", "pilots", "*-linux-*"))
	if len(pilots) != 1 {
		t.Fatalf("the cache has the pilots %q, want one", pilots)
	}
	if err := checkBudget(pilots[0]); err != nil {
		t.Error(err)
	}

	program, err := os.ReadFile(filepath.Join(bin, "zorilla"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"embedded/linux-amd64.gz", "embedded/linux-arm64.gz"} {
		if !bytes.Contains(program, []byte(name)) {
			t.Errorf("the program lacks %s", name)
		}
	}
	if _, err := exec.LookPath(filepath.Join(bin, "zorilla-backend-ec2")); err != nil {
		t.Error(err)
	}
}

func TestInstallChecksDirectoryBeforeBuilding(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	// A build would panic, since there is no builder.
	if err := install(t.Context(), nil, filepath.Join(file, "bin")); err == nil {
		t.Error("installed below a regular file")
	}
}

// checkRecord checks that the RECORD of a wheel lists all its files.
func checkRecord(t *testing.T, wheel string) {
	z, err := zip.OpenReader(wheel)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	record, err := fs.ReadFile(z, "zorilla_grid-1.2.3.dist-info/RECORD")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range z.File {
		if !strings.Contains("\n"+string(record), "\n"+f.Name+",") {
			t.Errorf("%s is not in RECORD", f.Name)
		}
	}
}
