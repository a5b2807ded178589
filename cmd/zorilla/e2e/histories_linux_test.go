package e2e_test

import (
	"encoding/csv"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

// TestHistories changes the project of a sweep at random, and reruns the sweep. After each rerun, every row of the sheet
// has exactly one result for each value of the grid. A result that differs from that of a direct run is marked as
// outdated, and each mark has a cause. After "rerun --outdated" no result differs. No rerun deletes a result or a file of
// the user, not even one whose tasks fail halfway or are stopped. Editing or deleting tasks.csv changes none of this,
// and neither does the loss of the state directory or a move to another account.
func TestHistories(t *testing.T) {
	t.Parallel()
	first, last := long.Seeds(t, "1-3")
	kinds := []outputKind{outputDirectory, outputInPlace, outputAtSite}
	for i, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) {
			setup := labSetup{home: t.TempDir(), site: "url = 'local:'"}
			if kind == outputAtSite {
				setup = sshSetup(t)
			}
			l := newBareLab(t, setup)

			for seed := first; seed <= last; seed++ {
				if int(seed)%len(kinds) == i {
					t.Run(fmt.Sprint(seed), func(t *testing.T) {
						t.Parallel()
						newHistory(t, l, kind, seed).play()
					})
				}
			}
		})
	}
}

// An outputKind is a form of --out.
type outputKind string

const (
	outputDirectory outputKind = "directory"
	outputInPlace   outputKind = "in-place"
	outputAtSite    outputKind = "site"
)

// habits has the ways in which a program treats its files. Each is a line of shell that must write $line to the file $1,
// and print it.
var habits = []string{
	`echo "$line" | tee "$1"`,
	`echo "$line" | tee -a "$1"`,
	`[ -e "$1" ] || echo "$line" >"$1"; cat "$1"`,
	`echo "$line" | tee "$1"; echo used >"$3"`,
}

// A history is the life of one sweep. Each task reads a shared script, a shared file, the file in a cell of its row,
// and a file whose path is built from another cell.
type history struct {
	t    *testing.T
	lab  *lab
	seed uint64
	rand *rand.Rand
	log  strings.Builder

	kind       outputKind
	habit      string
	top        string // holds the project and the accounts
	account    string // holds Zorilla's state
	project    string
	out        string // the local output directory, relative to the project
	siteDir    string // holds the results at the site, and the data if dataAtSite is set
	dataAtSite bool   // the sheet, the files in its cells and the shared file are used at the site

	rows    map[string]string // the sheet: the cell "file" by the cell "id"
	width   int               // the grid is k=1-width
	flags   []string          // for the next rerun
	paths   []string          // the flags of the first run that name paths at the site
	results []string          // the paths of the results after the latest run
	edited  []string          // the inputs of rows that were edited
	note    string            // the last line of the edited tasks.csv; empty if the user has not edited it since the latest check
	edits   int               // makes the content of each edit unique
}

var (
	sampleIDs   = []string{"s1", "s2", "s3"}
	sampleFiles = []string{"a.txt", "b.txt", "c.txt"}
)

func newHistory(t *testing.T, l *lab, kind outputKind, seed uint64) *history {
	top := filepath.Join(l.home, fmt.Sprint("seed-", seed))
	h := &history{
		t:          t,
		lab:        l,
		seed:       seed,
		rand:       rand.New(rand.NewPCG(seed, 0)),
		kind:       kind,
		top:        top,
		account:    filepath.Join(top, "account"),
		project:    filepath.Join(top, "project"),
		out:        "zorilla-last",
		siteDir:    fmt.Sprint("/var/tmp/history-", seed),
		dataAtSite: kind == outputAtSite && seed%2 == 0,
		rows:       map[string]string{"s1": "a.txt", "s2": "b.txt"},
		width:      1,
	}
	h.habit = h.pick(habits)
	for _, dir := range []string{h.project, filepath.Join(top, "originals")} {
		if err := os.MkdirAll(filepath.Join(dir, "data"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { os.RemoveAll(top) })
	return h
}

func (h *history) play() {
	const reruns = 4
	changes := []func(){
		h.editScript,
		func() { h.writeData("ref", h.version()) },
		func() { h.editInput(h.writeData, h.pick(sampleFiles)) },
		func() { h.editInput(h.writeOriginal, "data/"+h.pick(sampleIDs)+".fq") },
		h.correctRow,
		h.correctRow,
		h.removeRow,
		h.widenGrid,
		h.deleteResult,
		h.compressResult,
		h.addNotes,
		h.rewriteTable,
		h.deleteTable,
		h.moveProject,
		h.forgetRuns,
		h.deleteState,
		h.changeAccount,
		func() { h.shell("touch quant.sh data/* notes-" + h.version()) },
	}

	h.start()
	for i := range reruns {
		for range 1 + h.rand.IntN(3) {
			changes[h.rand.IntN(len(changes))]()
		}
		switch h.rand.IntN(6) {
		case 0:
			h.rerunAndFail()
		case 1:
			h.rerunAndStop()
		}
		h.rerun(i == reruns-1 || h.rand.IntN(5) == 0)
	}
}

// start creates the project and runs the sweep.
func (h *history) start() {
	h.editScript()
	h.writeSheet()
	h.writeData("ref", h.version())
	for i := range sampleIDs {
		h.writeOriginal("data/"+sampleIDs[i]+".fq", h.version())
		h.writeData(sampleFiles[i], h.version())
	}
	if h.rand.IntN(2) == 0 {
		h.write(".gitignore", "res/")
	}

	args := []string{"run", "--sites", h.lab.sites, "--grid", "k=1"}
	switch {
	case h.kind == outputInPlace:
		args = append(args, "--out", ".")
	case h.kind == outputAtSite:
		h.paths = []string{"--out", "lab:" + h.siteDir + "/out"}
	case h.rand.IntN(2) == 0:
		h.out = "counts"
		args = append(args, "--out", h.out)
	}
	if h.rand.IntN(3) == 0 {
		args = append(args, "--pack-logs")
	}
	ref := "ref"
	if h.dataAtSite {
		ref = "site-ref"
		h.paths = append(h.paths, "--table", "lab:"+h.siteDir+"/samples.csv", "--input", "lab:"+h.siteDir+"/ref:"+ref)
	} else {
		args = append(args, "--table", "samples.csv")
	}

	args = append(args, h.paths...)
	if status := h.zorilla(append(args, "sh", "quant.sh", "res/{id}-{k}.n", "{file}", "data/{id}.fq", ref)); status != 0 {
		h.fatalf("the first run has status %d", status)
	}
	h.check(false)
}

func (h *history) rerun(outdated bool) {
	args := h.rerunCommand()
	if outdated {
		args = append(args, "--outdated")
	} else {
		args = append(args, "--keep-outdated")
	}
	h.flags = nil

	defer h.checkKept()()
	if status := h.zorilla(args); status != 0 {
		h.fatalf("the rerun has status %d", status)
	}
	h.checkTableKept()
	h.check(!outdated)
}

// rerunAndFail repeats all tasks. Those of one sample fail after they have written a part of their result.
func (h *history) rerunAndFail() {
	defer h.checkKept()()
	h.atWorkers("touch fail-" + h.pick(slices.Sorted(maps.Keys(h.rows))))
	if status := h.zorilla(append(h.rerunCommand(), "--all", "--max-fails", "100")); status != 1 {
		h.fatalf("the rerun has status %d, want 1", status)
	}
	h.atWorkers("rm fail-*")
	h.checkNoPart()
}

// rerunAndStop repeats all tasks. They hang after they have written a part of their result, and the user stops the run.
func (h *history) rerunAndStop() {
	defer h.checkKept()()
	if h.isForeign() { // such a record cannot be continued with --detach
		h.zorilla(append(h.rerunCommand(), "--all"))
	}
	h.atWorkers("mkfifo hang")
	run := strings.TrimSpace(h.shell("zorilla " + strings.Join(h.rerunCommand(), " ") + " --all --detach"))
	h.atWorkers("cat hang")
	h.shell(fmt.Sprintf("zorilla cancel %s; zorilla attach %[1]s || :", run))
	h.atWorkers("rm hang")
	h.checkNoPart()
}

// checkNoPart checks that a next stage finds no file of an unsuccessful task. In a local output directory, task-N has them.
func (h *history) checkNoPart() {
	if h.kind != outputDirectory && strings.Contains(h.amongResults("cat "+h.pattern()+" || :"), "half") {
		h.fatalf("the file of an unsuccessful task is among the results")
	}
}

// checkKept returns a function that checks that the present results and files of the user still exist somewhere.
func (h *history) checkKept() func() {
	sums := func(which string) []string {
		return strings.Fields(h.amongResults(`find . -type f \( ` + which + ` \) -exec cksum {} + | cut -d' ' -f1`))
	}
	const users = "-name '*.gz' -o -name 'notes-*'"
	before := sums(users + " -o -name '*.n' ! -exec grep -q half {} \\;")

	return func() {
		if h.t.Failed() {
			return
		}
		after := sums(users + " -o -name '*.n*'")
		if slices.ContainsFunc(before, func(sum string) bool { return !slices.Contains(after, sum) }) {
			h.fatalf("a result or a file of the user has ceased to exist")
		}
	}
}

func (h *history) editScript() {
	h.write("quant.sh", fmt.Sprintf(`mkdir -p res; line=$(echo "$1" $(cat "$2" "$3") shared $(cat "$4") %s); id=${1#res/}
if [ -e %[2]s/fail-${id%%-*} ]; then echo half >>"$1"; exit 1; fi
if [ -p %[2]s/hang ]; then echo half >>"$1"; echo >%[2]s/hang; exec sleep 600; fi
%[3]s`, h.version(), h.troubleDir(), h.habit))
}

// troubleDir returns the directory in which the tasks look for reasons to fail or hang.
func (h *history) troubleDir() string {
	if h.kind == outputAtSite {
		return h.siteDir
	}
	return h.top
}

// atWorkers runs a shell command in the directory [history.troubleDir].
func (h *history) atWorkers(line string) {
	if h.kind == outputAtSite {
		h.atSite(line)
	} else {
		h.shell("cd " + h.top + "; " + line)
	}
}

func (h *history) editInput(write func(name, text string), name string) {
	write(name, h.version())
	h.edited = append(h.edited, name)
}

// correctRow may also add a row, or undo an earlier correction.
func (h *history) correctRow() {
	h.rows[h.pick(sampleIDs)] = h.pick(sampleFiles)
	h.writeSheet()
}

func (h *history) removeRow() {
	if len(h.rows) > 1 {
		delete(h.rows, h.pick(slices.Sorted(maps.Keys(h.rows))))
		h.writeSheet()
	}
}

func (h *history) widenGrid() {
	h.width++
	h.flags = []string{"--grid", fmt.Sprint("k=1-", h.width)}
}

func (h *history) deleteResult() { h.amongResults("rm -f " + h.pick(h.results)) }

func (h *history) compressResult() {
	h.amongResults(fmt.Sprintf("[ ! -e %s ] || gzip -S .%s.gz %[1]s", h.pick(h.results), h.version()))
}

func (h *history) addNotes() {
	h.amongResults(fmt.Sprintf("echo 'my %s' >%s/notes-%[1]s", h.version(), path.Dir(h.pick(h.results))))
}

// tableEdits has filters that change tasks.csv as a user or a spreadsheet program might.
var tableEdits = []string{
	"sed /,s1,/d",
	"sed s/,done,/,failed,/",
	"tr , ';'",
	"sort -r",
	"cut -d, -f2-",
}

// rewriteTable replaces tasks.csv with a version that no other table has.
func (h *history) rewriteTable() {
	h.note = "edit-" + h.version() + "."
	h.shell(fmt.Sprintf("cd %s; { cat tasks.csv | %s; echo %s; } >rows; mv rows tasks.csv", h.out, h.pick(tableEdits), h.note))
}

func (h *history) deleteTable() {
	h.note = ""
	h.shell("rm -f " + h.out + "/tasks.csv")
}

// checkTableKept checks that the user's version of tasks.csv still exists, and that no other table was moved. If a rerun
// with nothing to do has left that version in place, checkTableKept has the table restored.
func (h *history) checkTableKept() {
	isInPlace := h.note != "" && strings.Contains(h.shell("cat "+h.out+"/tasks.csv"), h.note)
	if isInPlace {
		h.deleteTable()
		if status := h.zorilla(append(h.rerunCommand(), "--keep-outdated")); status != 0 {
			h.fatalf("the rerun that restores the table has status %d", status)
		}
	}

	// Each edited table ends with its note.
	notes := strings.Fields(h.shell("cd " + h.out + `; for f in replaced/tasks*.csv; do [ ! -e $f ] || tail -n 1 $f; done`))
	if slices.ContainsFunc(notes, func(note string) bool { return !strings.HasPrefix(note, "edit-") }) {
		h.fatalf("an unedited table was moved")
	}
	if h.note != "" && !slices.Contains(notes, h.note) {
		h.fatalf("the edited table has ceased to exist")
	}
	h.note = ""
}

func (h *history) moveProject() {
	to := filepath.Join(h.top, h.version())
	h.shell(fmt.Sprintf("mv '%s' '%s'", h.project, to))
	h.project = to
}

// forgetRuns removes the runs from the state directory, as their age would.
func (h *history) forgetRuns() { h.shell("rm -rf " + h.account + "/zorilla/runs") }

func (h *history) deleteState() {
	h.shell("rm -rf " + h.account)
	h.checkRefused()
}

// changeAccount gives a copy of the project to a user with another state directory. Its files have new times.
func (h *history) changeAccount() {
	h.account = filepath.Join(h.top, h.version())
	to := filepath.Join(h.top, h.version())
	h.shell(fmt.Sprintf("cp -RP '%s' '%s' && rm -rf '%[1]s'", h.project, to))
	h.project = to
	h.checkRefused()
}

// checkRefused checks that a foreign record can be read, but is not continued unless it is named.
func (h *history) checkRefused() {
	if status := h.zorilla([]string{"rerun", "--all"}); status != 2 {
		h.fatalf("a plain rerun of a foreign record has status %d, want 2", status)
	}
	h.shell(fmt.Sprintf("for view in logs receipt 'report --json'; do zorilla $view %s >/dev/null; done", h.out))
}

// isForeign reports whether the account has made none of the sweep's runs. Its first run creates its key.
func (h *history) isForeign() bool {
	_, err := os.Stat(filepath.Join(h.account, "zorilla", "record-key.json"))
	return err != nil
}

// rerunCommand returns the arguments with which the present account continues the sweep.
func (h *history) rerunCommand() []string {
	args := append([]string{"rerun"}, h.flags...)
	if h.isForeign() {
		return slices.Concat(args, []string{h.out, "--sites", h.lab.sites}, h.paths)
	}
	return args
}

// pattern matches the results that a next stage would find.
func (h *history) pattern() string {
	if h.kind == outputInPlace {
		return "res/*.n"
	}
	return "task-*/res/*.n"
}

// check compares those results with tasks.csv, and with those of a direct run.
func (h *history) check(mayBeOutdated bool) {
	found := linesByFile(h.amongResults("grep -H . " + h.pattern()))
	h.results = slices.Sorted(maps.Keys(found))

	fresh := h.runDirectly()
	done := h.doneTasks()
	if len(found) != len(fresh) || len(done) != len(fresh) {
		h.fatalf("%d results and %d finished tasks, want %d", len(found), len(done), len(fresh))
	}
	for _, row := range done {
		name := fmt.Sprintf("res/%s-%s.n", row["id"], row["k"])
		got := found[name]
		want := fresh[name]
		if h.kind != outputInPlace {
			got = found[path.Join("task-"+row["task"], name)]
		}
		delete(fresh, name)

		own, _, _ := strings.Cut(want, "shared")
		isMarked := row["outdated"] != ""
		// All tasks get a file while no row names it, and Zorilla cannot know that they do not read it.
		namesEdit := slices.ContainsFunc(h.edited, func(file string) bool { return strings.Contains(row["outdated"], file) })
		switch {
		case want == "" || got != row["result"]:
			h.fatalf("the row %v does not match the sheet, or its result %q", row, got)
		case !strings.HasPrefix(got, own), isMarked && !mayBeOutdated:
			h.fatalf("task %s was not repeated: got %q, want %q", row["task"], got, want)
		case got != want && !isMarked, got == want && isMarked && !namesEdit:
			h.fatalf("task %s has outdated=%q and the result %q; a direct run gives %q", row["task"], row["outdated"], got, want)
		}
	}
}

// runDirectly runs all tasks without Zorilla, and returns their results by name.
func (h *history) runDirectly() map[string]string {
	line := `p=$PWD; rm -rf ../direct; mkdir ../direct; cd ../direct`
	data := "$p"
	if h.dataAtSite {
		data = ".."
	}
	for _, id := range slices.Sorted(maps.Keys(h.rows)) {
		for k := 1; k <= h.width; k++ {
			line += fmt.Sprintf(`; cp ../originals/data/%s.fq own; sh "$p/quant.sh" res/%[1]s-%d.n "%s/%s" own "%[3]s/ref" >/dev/null`, id, k, data, h.rows[id])
		}
	}
	return linesByFile(h.shell(line + "; grep -H . res/*"))
}

// linesByFile parses the output of grep -H. It joins the lines of a file.
func linesByFile(text string) map[string]string {
	files := make(map[string]string)
	for line := range strings.Lines(text) {
		name, content, _ := strings.Cut(strings.TrimSpace(line), ":")
		files[name] += content
	}
	return files
}

// doneTasks returns the cells of the finished tasks in tasks.csv, by column.
func (h *history) doneTasks() (done []map[string]string) {
	text := h.shell("cat " + h.out + "/tasks.csv")
	if h.kind == outputAtSite && h.amongResults("cat tasks.csv") != text {
		h.fatalf("the site has another tasks.csv")
	}

	table, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil {
		h.fatalf("%v", err)
	}
	for _, cells := range table[1:] {
		row := make(map[string]string)
		for i, name := range table[0] {
			row[name] = cells[i]
		}
		if row["state"] == "done" {
			done = append(done, row)
		}
	}
	return done
}

func (h *history) pick(list []string) string { return list[h.rand.IntN(len(list))] }

func (h *history) version() string {
	h.edits++
	return fmt.Sprint("v", h.edits)
}

func (h *history) writeSheet() {
	text := "id,file"
	for _, id := range slices.Sorted(maps.Keys(h.rows)) {
		text += "\n" + id + "," + h.rows[id]
	}
	h.writeData("samples.csv", text)
}

// writeData writes a file that may be at the site. The direct run then uses a copy beside the project.
func (h *history) writeData(name, text string) {
	if h.dataAtSite {
		h.atSite(fmt.Sprintf("echo '%s' >%s", text, name))
		name = "../" + name
	}
	h.write(name, text)
}

// writeOriginal writes an input that tasks may change. The direct run uses a copy beside the project.
func (h *history) writeOriginal(name, text string) {
	h.write(name, text)
	h.write("../originals/"+name, text)
}

func (h *history) write(name, text string) {
	fmt.Fprintf(&h.log, "$ echo '%s' >%s\n", text, name)
	if err := os.WriteFile(filepath.Join(h.project, name), []byte(text+"\n"), 0o644); err != nil {
		h.fatalf("%v", err)
	}
}

// amongResults runs a shell command in the directory that has the results.
func (h *history) amongResults(line string) string {
	switch h.kind {
	case outputAtSite:
		return h.atSite("cd out; " + line)
	case outputDirectory:
		return h.shell("cd " + h.out + "; " + line)
	}
	return h.shell(line)
}

func (h *history) atSite(line string) string {
	host := h.lab.host
	out, err := host.ExecAs(h.t.Context(), host.User, "sh", "-ec", `mkdir -p "$0"; cd "$0"; `+line, h.siteDir)
	fmt.Fprintf(&h.log, "lab$ %s\n%s", line, out)
	if err != nil {
		h.fatalf("%v", err)
	}
	return string(out)
}

func (h *history) shell(line string) string {
	out := h.execute("sh", "-ec", line)
	if out.status != 0 {
		h.fatalf("the last command has status %d", out.status)
	}
	return out.stdout
}

func (h *history) zorilla(args []string) (status int) {
	return h.execute(append([]string{"zorilla"}, args...)...).status
}

func (h *history) execute(argv ...string) outcome {
	out, err := h.lab.execute(h.project, h.account, 0o022, argv)
	fmt.Fprintf(&h.log, "$ %s\n%s%s", strings.Join(argv, " "), out.stdout, out.stderr)
	if err != nil {
		h.fatalf("%v", err)
	}
	return out
}

func (h *history) fatalf(format string, args ...any) {
	h.t.Helper()
	h.t.Fatalf("%s\n%sreplay: %s=%d go test ./cmd/zorilla/e2e -run TestHistories", fmt.Sprintf(format, args...), &h.log, long.SeedsVariable, h.seed)
}
