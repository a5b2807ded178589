package pytool

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadCall(t *testing.T) {
	for line, want := range map[string]string{
		"poetry run python -C x":             "run /p python -C x",
		"/opt/poetry -q -C a run -v python":  "run /p/a python",
		"poetry -Ca --project=b run -- x":    "run /p/a/b x",
		"poetry --directory /q run x":        "run /q x",
		"poetry install --with docs":         "install /p --with docs",
		"pdm run --venv other x":             "run /p !--venv",
		"hatch -e test run x":                "run /p !-e",
		"pipenv run pytest --project a -q x": "run /p pytest --project a -q x",
	} {
		c := ReadCall("/p", strings.Fields(line))
		got := c.Subcommand + " " + filepath.ToSlash(c.Dir) + " " + strings.Join(c.Args, " ")
		if c.Unknown != "" {
			got += "!" + c.Unknown
		}
		if got != want {
			t.Errorf("ReadCall(%q) = %q, want %q", line, got, want)
		}
	}
}

func TestUnsupported(t *testing.T) {
	const pdm = "[tool.pdm.scripts]\nplain = 'a \"b; c\"'\nshell = {shell = 'a'}\nhooked = 'a'\npre_hooked = 'b'\n"
	for _, c := range []struct{ line, manifest, want string }{
		{"pdm run plain", pdm, ""},
		{"pdm run shell", pdm, "shell"},
		{"pdm run hooked", pdm, "hooked"},
		{"pdm run python", pdm + "_.env = {A = '1'}", "scripts._"},
		{"hatch run python", "", ""},
		{"hatch run test:python", "", "test:python"},
		{"hatch run python", "[tool.hatch.envs.default.env-vars]\nA = '1'", "env-vars"},
	} {
		got := ReadCall("/p", strings.Fields(c.line)).Unsupported([]byte(c.manifest))
		if !strings.HasSuffix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: unsupported part %q, want %q", c.line, got, c.want)
		}
	}
}

// A tool that crashes is not mistaken for one that reports a missing environment.
func TestEnvironment(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("sh is not installed")
	}
	for _, c := range []struct {
		script, want string
		fails        bool
	}{
		{script: "echo a warning; echo /env", want: "/env"},
		{script: "exit 1"},
		{script: "echo there is none yet >&2; exit 1"},
		{script: "echo timed out >&2; exit 1", fails: true},
		{script: "kill -KILL $$", fails: true},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "query"), []byte(c.script), 0o600); err != nil {
			t.Fatal(err)
		}
		tool := Tool{Name: "sh", query: "./query", absent: "none yet"}
		if got, err := tool.Environment(t.Context(), dir); got != c.want || (err != nil) != c.fails {
			t.Errorf("%s: got %q and the error %v, want %q and failure %t", c.script, got, err, c.want, c.fails)
		}
	}
}

func TestStandIn(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("sh is not installed")
	}
	dir := t.TempDir()
	for _, tool := range Tools {
		script := tool.StandIn([]byte(`scripts.greet = "echo 'a  b' *"`))
		if err := os.WriteFile(filepath.Join(dir, tool.Name), script, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for line, want := range map[string]string{
		"poetry -q run -- echo -C a":           "-C a",
		"poetry -C / run pwd":                  "/",
		"poetry -P a run --directory=/ pwd":    "/",
		"poetry install && poetry run echo ok": "ok",
		"poetry env info --path":               "/env",
		"poetry run sh -c 'exit 7'; echo $?":   "7",
		"PATH=$PWD poetry version; echo $?":    "127",
		"pipenv run greet c":                   "a  b * c",
	} {
		cmd := exec.Command("sh", "-c", line)
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "VIRTUAL_ENV=/env"}
		out, err := cmd.Output()
		if got := strings.TrimSpace(string(out)); err != nil || got != want {
			t.Errorf("%s printed %q, want %q: %v", line, got, want, err)
		}
	}
}

// An export has the packages that the command's own installation would have.
func TestExport(t *testing.T) {
	const poetry = `[tool.poetry]
name = "own"
[tool.poetry.group.dev.dependencies]
[tool.poetry.group.docs]
optional = true
[dependency-groups]
lint = []
`
	for _, c := range []struct{ lock, manifest, install, flags, own string }{
		{"poetry.lock", poetry, "", "--with=dev --with=lint", "own"},
		{"poetry.lock", poetry, "--sync --with docs -E more --no-root", "--with docs -E more --with=dev --with=lint", ""},
		{"poetry.lock", poetry, "--only=main", "--only main", "own"},
		{"poetry.lock", "[project]\nname = 'p'\n[tool.poetry]\npackage-mode = false", "", "", ""},
		{"pdm.lock", "[project]\nname = 'p'", "--prod -Gplot --check", "--prod -G plot", "p"},
		{"pdm.lock", "[project]\nname = 'p'\n[tool.pdm]\ndistribution = false", "", "", ""},
		{"Pipfile.lock", "", "-d --deploy", "--dev", ""},
	} {
		export := ForLockFile(c.lock).export
		e := export([]byte(c.manifest), strings.Fields(c.install))
		flags := strings.Join(e.Args[len(export(nil, nil).Args):], " ")
		if flags != c.flags || e.Own != c.own {
			t.Errorf("%s, install %s: got the flags %q and the own package %q, want %q and %q", c.lock, c.install, flags, e.Own, c.flags, c.own)
		}
	}
}
