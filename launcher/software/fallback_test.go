package software

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/java"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/libraries"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestFindJava(t *testing.T) {
	dir := t.TempDir()
	for line, want := range map[string]*wire.Needs{
		"java -cp . Main":                  {Java: 1},
		"time $JAVA_HOME/bin/java Main":    {Java: 1},
		"module load java; java Main":      {Java: 1, Lenient: true},
		"if true; then java Main; fi":      {Java: 1, Lenient: true},
		"echo java; grep -c java notes.md": nil,
	} {
		c, err := command.Read(dir, []string{line})
		if err != nil {
			t.Fatal(err)
		}
		cache := filepath.Join(dir, "cache")
		list, err := FindFallbacks(FallbackOptions{Calls: c.Calls(), Runtime: "command", Dir: dir, Cache: cache})
		switch {
		case err != nil || list.HasFallbackFor("java") != (want != nil):
			t.Errorf("%s: got %v, %v", line, list, err)
		case want != nil && list[0].Needs.Lenient != want.Lenient:
			t.Errorf("%s: got %+v, want %+v", line, list[0].Needs, want)
		case len(list.ToInstall()) > 0 || localfs.IsDir(cache):
			t.Errorf("%s: the fallback is prepared in advance", line)
		}
	}
}

// A script gets a runtime however it starts Java, but not because it mentions Java.
func TestFindJavaOfScript(t *testing.T) {
	for _, c := range []struct {
		name, text string
		want       bool
	}{
		{"run.sh", "JAVA=java\nif [ -n \"$JAVA_HOME\" ]; then JAVA=$JAVA_HOME/bin/java; fi\n$JAVA Main", true},
		{"run.sh", "J=$(which java)\necho start; exec \"$J\" Main", true},
		{"run.sh", "${JAVA:-java} Main", true},
		{"run.sh", "export JAVA_OPTS=-Xmx1g\nspark-submit x", true},
		{"run.py", "subprocess.run(['java', '-jar', app])", true},
		{"Makefile", "J := $(shell which java)\nall:\n\t$(J) Main", true},
		{"run.sh", "# needs no java\necho no java; $SIM", false},
		{"run.sh", "$SIM Main.java src/main/java/a", false},
		{"run.sh", "./bench --lang java", false},
		{"run.sh", "/opt/site/bin/java -jar app.jar", false},
		{"run.py", "languages = ['java', 'go']", false},
		{"Makefile", "all:\n\t./sim\nother:\n\tjava -jar app.jar", false},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, c.name), []byte(c.text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		words := map[string][]string{"run.sh": {"sh", c.name}, "run.py": {"python3", c.name}, "Makefile": {"make"}}[c.name]
		cmd, err := command.Read(dir, words)
		if err != nil {
			t.Fatal(err)
		}
		list, err := FindFallbacks(FallbackOptions{
			Calls:   cmd.Calls(),
			Scripts: cmd.ScriptsIn(dir).Run,
			Runtime: "command",
			Dir:     dir,
			Cache:   filepath.Join(dir, "cache"),
			Local:   true,
		})
		if err != nil || list.HasFallbackFor("java") != c.want {
			t.Errorf("%q: got %v, %v", c.text, list, err)
		}
	}
}

func TestFindApptainer(t *testing.T) {
	dir := t.TempDir()
	for line, want := range map[string]*wire.Needs{
		"singularity exec a.sif ls":                           {Apptainer: []string{"singularity"}},
		"srun -n 2 apptainer -s run a; singularity exec a ls": {Apptainer: []string{"apptainer", "singularity"}},
		"module load apptainer; apptainer exec a.sif ls":      {Apptainer: []string{"apptainer"}, Lenient: true},
		`RUN="apptainer exec $A"; $RUN ls`:                    {Apptainer: []string{"apptainer"}},
		`RUN="apptainer exec $A"; echo $RUN ls | sh`:          {Apptainer: []string{"apptainer"}, Lenient: true},
		"/opt/bin/singularity exec a.sif ls; ls":              nil,
		"echo singularity exec; apptainer help exec":          nil,
	} {
		c, err := command.Read(dir, []string{line})
		if err != nil {
			t.Fatal(err)
		}
		list, err := FindFallbacks(FallbackOptions{Calls: c.Calls(), Runtime: "command", Dir: dir, Cache: filepath.Join(dir, "cache")})
		var got *wire.Needs
		if len(list) > 0 {
			got = list[0].Needs
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v; want %+v", line, got, err, want)
		}
	}
}

// fallbackInSession returns the fallback for a source as a background session has it, after the submitting
// command has exited.
func fallbackInSession(t *testing.T, s source.Source) *Layer {
	t.Helper()
	sent := &Layer{Layer: wire.Layer{Name: wire.Digest{1}, Needs: new(wire.Needs)}, source: s, cache: &cache.Cache{Dir: filepath.Join(t.TempDir(), "cache")}}
	data, err := sent.GobEncode()
	l := new(Layer)
	if err := errors.Join(err, l.GobDecode(data)); err != nil {
		t.Fatal(err)
	}
	List{l}.Delegate(func(context.Context, wire.Digest, string, []string) error { return errors.New("exited") })
	return l
}

func TestFallbackInSession(t *testing.T) {
	if _, ok := fallbackInSession(t, new(java.Source)).source.(*java.Source); !ok {
		t.Error("the session cannot supply Java for a user who has none")
	}
	s := new(libraries.Source)
	for _, name := range []string{"liba.so", "libb.so"} {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
		s.Libraries = append(s.Libraries, libraries.Library{Name: name, Path: path, Stamp: localfs.Stamp(path)})
	}
	l := fallbackInSession(t, s)
	prepare := func(name string) (*Set, error) {
		return l.Prepare(t.Context(), "manylinux_2_28_x86_64", []string{name}, func(string) {})
	}
	set, err := prepare("liba.so")
	if err != nil || set.Files[0].Dst != "lib/liba.so" || !strings.Contains(set.Note, "liba.so") || strings.Contains(set.Note, "libb.so") {
		t.Errorf("got %+v, %v; want only liba.so", set, err)
	}
	if _, err := prepare("../../etc/passwd"); err == nil {
		t.Error("a host got a file that is not a library of the job")
	}
	changed := s.Libraries[1].Path
	if err := os.WriteFile(changed, []byte("another build"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := prepare("libb.so"); err == nil || !strings.Contains(err.Error(), changed) {
		t.Errorf("got %v, want an error for the changed library", err)
	}
}

// A hostile site cannot put a path or an option into its platform tag.
func TestPrepareRejectsUnsafePlatform(t *testing.T) {
	lib := libraries.Library{Name: "liba.so", Path: filepath.Join(t.TempDir(), "liba.so")}
	if err := os.WriteFile(lib.Path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	lib.Stamp = localfs.Stamp(lib.Path)
	l := fallbackInSession(t, &libraries.Source{Libraries: []libraries.Library{lib}})
	for tag, valid := range map[string]bool{
		"manylinux_2_28_x86_64":      true,
		"manylinux_2_28_../../x":     false,
		"musllinux_1_2_--index=host": false,
		"linux_x86_64\nyes":          false,
	} {
		_, err := l.Prepare(t.Context(), tag, []string{lib.Name}, func(string) {})
		if (err == nil) != valid {
			t.Errorf("%q: got %v, want valid = %t", tag, err, valid)
		}
	}
}

// A program that the command does not name gets its own libraries, unless they conflict with another program's.
func TestUnnamedPrograms(t *testing.T) {
	if _, err := exec.LookPath("cc"); err != nil || runtime.GOOS != "linux" {
		t.Skip("needs a C compiler for Linux")
	}
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"f.c": "int f(void) { return 0; }", "m.c": "int f(void); int main(void) { return f(); }"})
	sh(t, dir, `cc -o plain m.c f.c
		for d in debug release; do mkdir $d; cc -shared -fPIC -o $d/libf.so f.c; cc -o $d/sim m.c -L$d -lf -Wl,-rpath,"$PWD/$d"; done`)
	var executables []string
	for _, name := range []string{"plain", "debug/libf.so", "debug/sim", "release/sim"} {
		executables = append(executables, filepath.Join(dir, name))
	}

	for line, want := range map[string]struct{ program, warning string }{
		"sh -c $SIM":    {"debug/sim", "release/sim"},
		"./release/sim": {"release/sim", ""},
	} {
		c, err := command.Read(dir, []string{"true; " + line})
		if err != nil {
			t.Fatal(err)
		}
		warning := ""
		o := FallbackOptions{
			Calls:       c.Calls(),
			Runtime:     "command",
			Dir:         dir,
			Root:        dir,
			Executables: executables,
			WorkerPath:  func(file string) (string, bool) { return strings.CutPrefix(file, dir+"/") },
			Warn:        func(text string) { warning += text },
		}
		_, needs := libraries.Find(&o)
		if needs == nil || len(needs.Programs) != 1 || needs.Programs[0].Name != want.program || len(needs.Libraries) != 1 {
			t.Errorf("%s: got %+v, want %s with one library", line, needs, want.program)
		}
		if !strings.Contains(warning, want.warning) || (warning == "") != (want.warning == "") {
			t.Errorf("%s: got the warning %q, want %q in it", line, warning, want.warning)
		}
	}
}
