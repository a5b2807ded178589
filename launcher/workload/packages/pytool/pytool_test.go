package pytool

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func readFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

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

func TestReadLock(t *testing.T) {
	poetry, manifest := readFile(t, "poetry.lock"), readFile(t, "pyproject.toml")
	const (
		never, always = `; python_version < "3"`, `; python_version >= "3"`
		oldPoetry     = `package = [{name = "a", version = "1", dependencies.b = {version = "*", markers = "os_name == 'nt'"}},
			{name = "b", version = "1"}, {name = "c", version = "1", optional = true}]`
		perGroup = `package = [{name = "a", version = "1", groups = ["main", "dev"], markers = {main = "m", dev = "d"}}]`
		pdm      = `package = [{name = "a", version = "1", groups = ["default"], marker = "m"}, {name = "a", version = "1", groups = ["dev"], marker = "m"},
			{name = "b", version = "1", groups = ["more"]}, {name = "c", version = "1", groups = ["dev"]}]`
	)
	for _, c := range []struct {
		file, lock, manifest, flags string
		want                        []string
	}{
		{"poetry.lock", poetry, manifest, "--without dev", []string{"colorama", "idna" + never, "six", "own"}},
		{"poetry.lock", poetry, manifest, "--only docs,dev --no-root", []string{"colorama", "iniconfig", "mdurl"}},
		{"poetry.lock", poetry, manifest, "--with=docs -E more", []string{"colorama", "idna" + always, "iniconfig", "mdurl", "six", "own"}},
		{"poetry.lock", perGroup, "", "", []string{"a; (d) or (m)"}},
		{"poetry.lock", oldPoetry, "tool.poetry.name = 'own'", "", []string{"a", "b; os_name == 'nt'", "own"}},
		{"pdm.lock", pdm, "project.optional-dependencies.more = ['b']", "", []string{"a; m", "c"}},
		{"Pipfile.lock", `{"_meta": {}, "default": {"a": {"version": "==1", "markers": "m"}}, "develop": {"b": {"version": "==1"}}}`, "", "", []string{"a; m"}},
	} {
		lock, err := ForLockFile(c.file).ReadLock([]byte(c.lock), []byte(c.manifest), ReadChoice(strings.Fields(c.flags)))
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, p := range lock.Packages {
			got = append(got, strings.TrimSuffix(p.Name+"; "+p.Marker, "; "))
		}
		if d := cmp.Diff(c.want, got); d != "" {
			t.Errorf("%s with flags %q (-want +got):\n%s", c.file, c.flags, d)
		}
	}
}

func TestStalePoetryLock(t *testing.T) {
	manifest := readFile(t, "pyproject.toml")
	for text, want := range map[string]bool{
		manifest: false,
		strings.Replace(manifest, `"0.1"`, `"0.2"`, 1):             false,
		strings.Replace(manifest, "six==1.16.0", "six==1.17.0", 1): true,
		manifest + "[dependency-groups]\ntest = ['pytest']\n":      true,
	} {
		lock, err := readPoetry([]byte(readFile(t, "poetry.lock")), []byte(text), Choice{})
		if err != nil {
			t.Fatal(err)
		}
		if lock.Stale != want {
			t.Errorf("Stale = %t, want %t for\n%s", lock.Stale, want, text)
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
