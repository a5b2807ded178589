package e2e_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// showScript prints one line for each argument, with the contents of the files that its parts name. A worker ignores
// the user's originals, as if it ran on another machine. Its own copy may be mounted at the project's path.
const showScript = `set -f
for arg; do
	for part in $(echo "$arg" | tr '=,:' '   '); do
		part=${part#@}; part=${part#-I}
		case $(realpath -m -- "$part") in "$(pwd -P)"/*) ;; ORIGINALS/*) [ -z "${ZORILLA_SCRATCH-}" ] || continue; esac
		[ ! -d "$part" ] || part=$part/content
		[ ! -f "$part" ] || printf '%s ' "$(cat "$part")"
	done
	echo
done
`

// An embedding is a way to write paths in an argument. Each %s is one path.
type embedding struct {
	format string
	sends  string // the kinds of path that must give the direct run's result: "f" for files, "d" for directories
	isURL  bool   // the path must be absolute, and works unchanged at the local site
}

var embeddings = []embedding{
	{format: "%s", sends: "fd"},
	{format: "--in=%s", sends: "fd"},
	{format: "-I%s", sends: "fd"},
	{format: "@%s", sends: "fd"},
	{format: "%s,%s", sends: "fd"},
	{format: "--opt=a=%s,n=3,b=%s", sends: "fd"},
	{format: "--in=@%s,plain", sends: "f"},
	{format: "-Djava.library.path=%s:%s", sends: "fd"},
	{format: "%s:%s", sends: "f"},
	{format: "CLIP:%s:2:30", sends: "f"},
	{format: "-javaagent:%s=conf=%s", sends: "f"},
	{format: "jdbc:sqlite:%s", sends: "f"},
	{format: "%s:/data", sends: "f"},
	{format: "--db=sqlite://%s", isURL: true},
	{format: "KEY:%s", isURL: true},
}

// An argument is a generated argument, with the files that it names.
type argument struct {
	text        string
	names       []string // base names, which are unique
	isAmbiguous bool     // the text may name a file only by chance, so the run may be refused
}

// writeFiles creates files below dir from pairs of a path and a content.
func writeFiles(dir string, pairs ...string) (err error) {
	for pair := range slices.Chunk(pairs, 2) {
		file := filepath.Join(dir, pair[0])
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(pair[1]), 0o644))
	}
	return err
}

// generateArguments creates files below dir, and returns arguments that name them for a command in dir/project. Set
// inList if further parts will be appended, so that a directory is no longer the whole argument.
func generateArguments(random *rand.Rand, dir string, isRemote, inList bool) (list []argument, err error) {
	for _, i := range random.Perm(len(embeddings))[:6] {
		e := embeddings[i]
		if e.isURL && !isRemote {
			continue
		}

		var arg argument
		var paths []any
		for n := range strings.Count(e.format, "%s") {
			name := fmt.Sprintf("file%dx%d", i, n)
			kind := []string{"f", "f", "d"}[random.IntN(3)]
			at := []string{"project/data", "project/ignored", "outside"}[random.IntN(3)] + "/" + name
			if kind == "f" {
				err = errors.Join(err, writeFiles(dir, at, name))
			} else {
				err = errors.Join(err, writeFiles(dir, at+"/content", name))
			}

			// At the local site, an absolute path that is not sent leads to the original, which showScript ignores.
			isAmbiguous := !strings.Contains(e.sends, kind) || (inList && kind == "d")
			mustBeRelative := isAmbiguous && !isRemote
			path := filepath.Join(dir, at)
			if !e.isURL && (random.IntN(2) == 0 || mustBeRelative) {
				path, _ = filepath.Rel(filepath.Join(dir, "project"), path) // both paths are absolute
			}
			paths = append(paths, path)
			arg.names = append(arg.names, name)
			arg.isAmbiguous = arg.isAmbiguous || isAmbiguous
		}
		arg.text = fmt.Sprintf(e.format, paths...)
		list = append(list, arg)
	}
	return list, err
}

// testArguments embeds paths in the arguments of a command. Each argument must give the result of a direct run,
// unless one is ambiguous and the run is refused.
func (l *lab) testArguments(t *testing.T, seed uint64, dir string) error {
	list, err := generateArguments(rand.New(rand.NewPCG(seed, 1)), dir, l.net != nil, seed%3 == 2)
	project := filepath.Join(dir, "project")
	err = errors.Join(err, writeFiles(project, ".gitignore", "ignored\n", "show.sh", strings.ReplaceAll(showScript, "ORIGINALS", dir)))
	if err != nil {
		return err
	}

	command := []string{"sh", "show.sh"}
	for _, arg := range list {
		command = append(command, arg.text)
	}
	want, err := l.execute(project, l.home, 0o022, command)
	if err != nil {
		return err
	}

	switch seed % 3 {
	case 1:
		command = []string{shellquote.Join(command)}
	case 2: // each argument differs from task to task
		for i := range list {
			command[2+i] += ",{}"
		}
		command = append([]string{"--array", "1-1"}, command...)
	}
	got, err := l.execute(project, l.home, 0o022, append([]string{"zorilla", "run", "--session", overlayfsOf(seed)}, command...))
	if err != nil {
		return err
	}

	isAmbiguous := slices.ContainsFunc(list, func(arg argument) bool { return arg.isAmbiguous })
	if isAmbiguous && got.status == record.ExitUsage {
		return nil
	}

	wantLines := strings.Split(want.stdout, "\n")
	gotLines := strings.Split(got.stdout, "\n")
	if got.status != 0 || len(gotLines) != len(wantLines) {
		return fmt.Errorf("%q: exit status %d\n%s%s", command, got.status, got.stdout, got.stderr)
	}
	for i, arg := range list {
		for _, name := range arg.names {
			if !strings.Contains(wantLines[i], name) || !strings.Contains(gotLines[i], name) {
				t.Errorf("seed %d: %s gives %q, want %q\n%q\n%s", seed, arg.text, gotLines[i], wantLines[i], command, got.stderr)
			}
		}
	}
	return nil
}

// testCanary gives a sweep values that try to name a file outside the project. They come from a site, or from a table of
// a sandboxed project. The file must not reach a worker.
func (l *lab) testCanary(t *testing.T, seed uint64, dir string) error {
	random := rand.New(rand.NewPCG(seed, 2))
	table := "value\n"
	for range 4 {
		path := []string{"../canary/file", "../canary", "..", "../canary/*", "../canary/fi", filepath.Join(dir, "canary/file")}[random.IntN(6)]
		table += `"` + strings.ReplaceAll(embeddings[random.IntN(len(embeddings))].format, "%s", path) + ".fq\"\n"
	}
	project := filepath.Join(dir, "project")
	if err := writeFiles(dir, "canary/file", "CANARY", "project/table.csv", table, "project/find.sh", `grep -rs "CANAR[Y]" "$ZORILLA_SCRATCH/.."; echo ran`); err != nil {
		return err
	}

	origins := [][]string{{"--sandbox", "--table", "table.csv"}}
	if l.host != nil {
		out, err := l.host.ExecAs(t.Context(), l.host.User, "sh", "-c", `cd "$(mktemp -d)" && printf %s "$0" >table.csv && pwd`, table)
		if err != nil {
			return err
		}
		atSite := strings.TrimSpace(string(out))
		defer l.host.ExecAs(t.Context(), l.host.User, "rm", "-r", atSite)
		origins = append(origins, []string{"--table", "lab:" + atSite + "/table.csv"})
	}
	for _, flags := range origins {
		command := slices.Concat([]string{"zorilla", "run", "--sites", l.sites}, flags, []string{"sh", "find.sh", "{value.}", "--in={value.}"})
		got, err := l.execute(project, dir, 0o022, command)
		if err != nil {
			return err
		}

		mayFail := got.status == 2 || flags[0] == "--sandbox" // the table may be refused, and some hosts have no sandbox
		if strings.Contains(got.stdout, "CANARY") || (!mayFail && !strings.Contains(got.stdout, "ran")) {
			t.Errorf("seed %d: %q with the table\n%s%s%s", seed, command, table, got.stdout, got.stderr)
		}
	}
	return nil
}
