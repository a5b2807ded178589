package pixi_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pixi"
)

func TestCallsIn(t *testing.T) {
	for line, want := range map[string][]pixi.Call{
		"pixi run go -e 1":                        {{Program: "go"}},
		"srun -n 2 /bin/pixi -v r -egpu -x train": {{Environment: "gpu", Executable: true, Program: "train"}},
		"pixi run --as-is -m sub --color no go":   {{Manifest: "sub", Frozen: true, NoInstall: true, Program: "go"}},
		"pixi run --locked --environment={} {t}":  {{Environment: pixi.Unknown, Locked: true, Program: pixi.Unknown}},
		"pixi shell-hook -s bash -e gpu":          {{Environment: "gpu"}},
		"pixi exec -s r-base Rscript a.R":         {{Exec: true, Program: "Rscript", Specs: []string{"r-base"}}},
		"pixi exec --with numpy python":           {{Exec: true, Program: "python", Specs: []string{"numpy", "python"}}},
		"pixi run -w lab go":                      {{Workspace: "lab", Program: "go"}},
		"pixi list run":                           nil,
		"pixi --version":                          nil,
		"which pixi":                              nil,
	} {
		if diff := cmp.Diff(want, pixi.CallsIn(strings.Fields(line)), cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", line, diff)
		}
	}
}

func TestQuotedTask(t *testing.T) {
	if c, _ := pixi.ParseCall([]string{"pixi", "run", "train --lr {}"}); c.Program != "train" {
		t.Errorf("got the program %q, want train", c.Program)
	}
}

const manifest = `
[workspace]
[tasks]
go = "python a.py"
all = [{ task = "go", environment = "gpu" }, "check"]
nested = { cmd = "echo a && pixi run -e gpu go" }
preferred = { cmd = "true", default-environment = "gpu" }
loop = { cmd = "pixi run loop", depends-on = "loop" }
[feature.lint.target.linux-64.tasks]
check = { cmd = ["ruff", "check"] }
[environments]
gpu = ["cuda"]
lint = { features = ["lint"], no-default-feature = true }
own = { tasks = { inline = "true" } }
`

func TestNeeds(t *testing.T) {
	for name, text := range map[string]string{"pixi.toml": manifest, "pyproject.toml": strings.ReplaceAll(manifest, "\n[", "\n[tool.pixi.")} {
		w, err := pixi.ParseWorkspace(name, []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		for args, want := range map[string]string{
			"python a.py":                  "default",
			"go":                           "default",
			"-e gpu go":                    "gpu",
			"check":                        "lint",
			"-x check":                     "default",
			"inline":                       "own",
			"all":                          "default gpu lint",
			"--skip-deps all":              "default",
			"--skip-deps all pixi run all": "default gpu lint",
			"nested":                       "default gpu",
			"preferred":                    "gpu",
			"loop":                         "default",
			"-e {} go":                     "default gpu lint own",
			"{}":                           "default gpu lint own",
		} {
			got, err := w.Needs(pixi.CallsIn(strings.Fields("pixi run " + args)))
			if err != nil || strings.Join(got, " ") != want {
				t.Errorf("%s: pixi run %s: got %q, %v; want %s", name, args, got, err, want)
			}
		}
		_, err = w.Needs([]pixi.Call{{Environment: "gpus"}})
		if err == nil || !strings.Contains(err.Error(), "gpus") || !strings.Contains(err.Error(), "-e lint") {
			t.Errorf("%s: got %v, want an error that lists the environments", name, err)
		}
	}
}

func TestParseWorkspace(t *testing.T) {
	if _, err := pixi.ParseWorkspace("pyproject.toml", []byte("[project]\n[tool.pixi.package]\n")); !errors.Is(err, pixi.ErrNoWorkspace) {
		t.Errorf("a package without a workspace: got %v", err)
	}
	for text, want := range map[string]bool{manifest: false, manifest + "[feature.lint.target.unix.activation]\nscripts = ['a.sh']": true} {
		if w, err := pixi.ParseWorkspace("pixi.toml", []byte(text)); err != nil || w.Activates != want {
			t.Errorf("got %+v, %v; want Activates %v", w, err, want)
		}
	}
}

func TestRecent(t *testing.T) {
	for version, want := range map[string]bool{"": false, "0.9.1": false, "0.67.1": false, pixi.MinVersion: true, "0.100.0": true} {
		if got := (&pixi.Tool{Version: version}).Recent(); got != want {
			t.Errorf("%q: got %v, want %v", version, got, want)
		}
	}
}

// Pixi breaks a long URL into lines, possibly right before the token.
func TestErrorHasNoToken(t *testing.T) {
	skip.UnlessShell(t)
	tool := &pixi.Tool{Path: filepath.Join(t.TempDir(), "pixi")}
	const script = "#!/bin/sh\necho 'Error:   × 401 for url (https://host/t/\n  │ SECRET/channel)' >&2\nexit 1\n"
	if err := os.WriteFile(tool.Path, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	err := tool.Update(t.Context(), pixi.Call{})
	if err == nil || strings.Contains(err.Error(), "SECRET") || !strings.Contains(err.Error(), "https://host/channel") {
		t.Errorf("got %v, want an error with the channel and without its token", err)
	}
}
