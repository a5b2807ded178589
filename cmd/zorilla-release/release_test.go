package main

import (
	"archive/zip"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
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

// TestWheel installs a wheel from its file, as a user does, and starts the program by both of
// its names.
func TestWheel(t *testing.T) {
	platform := runtime.GOOS + "/" + runtime.GOARCH
	if runtime.GOOS == "windows" || wheelTags[platform] == "" {
		t.Skip("the program in it is a shell script here")
	}
	t.Chdir("../..")
	dir := t.TempDir()
	program := filepath.Join(dir, "zorilla")
	if err := os.WriteFile(program, []byte("#!/bin/sh\necho \"$0\" \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	name, err := writeWheel(dir, platform, "v1.2.3", program)
	if err != nil {
		t.Fatal(err)
	}
	wheel := filepath.Join(dir, name)
	checkRecord(t, wheel)

	env := filepath.Join(dir, "env")
	if out, err := exec.Command("python3", "-m", "venv", env).CombinedOutput(); err != nil {
		t.Skipf("no Python that makes virtual environments: %v: %s", err, out)
	}
	bin := filepath.Join(env, "bin")
	if out, err := exec.Command(filepath.Join(bin, "python3"), "-m", "pip", "install", "--no-index", "--no-deps", "--no-cache-dir", "--disable-pip-version-check", wheel).CombinedOutput(); err != nil {
		t.Fatalf("pip install: %v\n%s", err, out)
	}
	for _, name := range []string{"zorilla", "zorilla-grid"} {
		out, err := exec.Command(filepath.Join(bin, name), "run", "a b").Output()
		if want := filepath.Join(bin, "zorilla") + " run a b\n"; err != nil || string(out) != want {
			t.Errorf("%s: %v, %q, want %q", name, err, out, want)
		}
	}
}

// checkRecord wants each file of a wheel in its list.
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
