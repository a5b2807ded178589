package tasks_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/textfile"
	"github.com/zorilla-grid/zorilla/gat/x/textfile/textfiletest"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// An outcome is the result of reading one file.
type outcome struct {
	sweep           *tasks.Sweep
	tasks           string // the arguments of each task, separated by "|" and " / "
	notes, warnings []string
	err             error
}

// readFile reads a sheet for the command {id} {dose}, or a list for the command {}.
func readFile(flags tasks.Flags, text string, reading tasks.Reading) (o outcome) {
	if reading.Command == nil {
		reading.Command = []string{"{id}", "{dose}"}
	}
	if flags.Table == "" {
		reading.Command = []string{"{}"}
	}
	reading.Note = func(text string) { o.notes = append(o.notes, text) }
	reading.Warn = func(text string) { o.warnings = append(o.warnings, text) }

	here := files{"f": text}.files()
	here.Reading = reading
	if o.sweep, o.err = tasks.Parse(flags, here); o.err != nil {
		return o
	}
	var list []string
	for i := range o.sweep.Count() {
		list = append(list, strings.Join(o.sweep.Command(reading.Command).Args(i), "|"))
	}
	o.tasks = strings.Join(list, " / ")
	o.err = o.sweep.Check()
	return o
}

var (
	asSheet = tasks.Flags{Table: "f"}
	asList  = tasks.Flags{Each: []string{"@f"}}
)

// typeSheet writes the rows of a sheet, of which the first is the header, with a random choice of people's habits.
func typeSheet(random *rand.Rand, rows [][]string) string {
	sometimes := func() bool { return random.IntN(3) == 0 }
	pick := func(list ...string) string { return list[random.IntN(len(list))] }
	delimiter := pick(",", ";", "\t")
	hasRowNames := random.IntN(6) == 0
	quotesAll := hasRowNames || sometimes()
	hasSpaces := sometimes()
	var left, right string
	if !hasRowNames {
		left = pick("", "", delimiter, delimiter+delimiter)
		right = pick("", "", delimiter)
	}

	var b strings.Builder
	if sometimes() {
		b.WriteString(left + pick("Doses of March", `The 5" plates`, "Doses") + pick("", delimiter+delimiter) + "\n")
	}
	for i, cells := range rows {
		if sometimes() {
			b.WriteString(pick("# a note", `# "X`+delimiter+"9"+delimiter, "#", "  # id dose", "  ", delimiter+delimiter) + "\n")
		}

		cells = slices.Clone(cells)
		isDitto := i > 0 && !quotesAll && sometimes()
		for j, cell := range cells {
			if quotesAll || cell != strings.TrimSpace(cell) || strings.ContainsAny(cell, ",;\"#") {
				cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
			}
			if isDitto && j == len(cells)-1 {
				cell = pick(`"`, `5" disk`, `"a" b`)
			}
			if hasSpaces {
				cell = pick("", " ", "  ", "\u00a0") + cell + pick("", " ")
			}
			cells[j] = cell
		}
		if hasRowNames && i > 0 {
			cells = slices.Insert(cells, 0, fmt.Sprintf(`"%d"`, i))
		}
		b.WriteString(left + strings.Join(cells, delimiter) + right + "\n")
	}
	return b.String()
}

func TestAlteredSheets(t *testing.T) {
	rows := [][]string{{"id", "dose", "note"}, {"A", "0.5", "x"}, {"#B", "007", ""}, {"C, é;", " 1 ", "0.1"}, {`D"`, "", "y z"}, {"E", "NA", "y"}}
	const want = `A|0.5 / #B|007 / C, é;| 1  / D"| / E|NA`
	for seed := range 2000 {
		text := typeSheet(rand.New(rand.NewPCG(uint64(seed), 1)), rows)
		got := readFile(asSheet, string(textfiletest.Alter(seed, text, textfiletest.LineEnds()...)), tasks.Reading{})
		if got.tasks != want || got.err != nil || len(got.notes) > 1 {
			t.Fatalf("seed %d: got %q, %v and the notes %q; want %q from\n%s", seed, got.tasks, got.err, got.notes, want, text)
		}
	}
}

func TestAlteredLists(t *testing.T) {
	values := []string{"A", `"b, c"`, "é # 1", "0,5", "x\ty"}
	for seed := range 4 * textfiletest.Seeds {
		random := rand.New(rand.NewPCG(uint64(seed), 1))
		pick := func(list ...string) string { return list[random.IntN(len(list))] }
		text := ""
		for _, value := range values {
			text += pick("", "", "# note\n", " #\n", " \t\n") + pick("", " ", "\t") + value + pick("", " ", "\u00a0", "\u200b") + "\n"
		}

		got := readFile(asList, string(textfiletest.Alter(seed, text, textfiletest.LineEnds()...)), tasks.Reading{})
		if want := strings.Join(values, " / "); got.tasks != want || got.err != nil {
			t.Fatalf("seed %d: got %q and %v, want %q from\n%s", seed, got.tasks, got.err, want, text)
		}
	}
}

// Whatever is skipped is reported, in one line.
func TestSkippedParts(t *testing.T) {
	for name, text := range map[string]string{
		"everything":     "Doses of March,\n,\n# checked\n,id, dose\n,A, 0.5\n# X,9\n,id,dose\n,B,1.5\n",
		"title":          "Doses\nid,dose\nA,0.5\nB,1.5\n",
		"details":        "Date,2026-03-04\n\nid,dose\nA,0.5\nB,1.5\n",
		"short details":  "Date,2026-03-04\nid,dose,note\nA,0.5,\nB,1.5,\n",
		"joined files":   "id,dose\nA,0.5\n\uFEFFid,dose\nB,1.5\n",
		"aligned by tab": "id,\tdose\nA,\t0.5\nB,\t1.5\n",
	} {
		got := readFile(asSheet, text, tasks.Reading{})
		if got.tasks != "A|0.5 / B|1.5" || len(got.notes) != 1 {
			t.Errorf("%s: got %q, %v and the notes %q", name, got.tasks, got.err, got.notes)
			continue
		}
		golden.Check(t, name, got.notes[0])
	}
	golden.Check(t, "list", strings.Join(readFile(asList, "# first\nA \nB\n", tasks.Reading{}).notes, "\n"))
}

func TestUnusualForms(t *testing.T) {
	for i, c := range []struct{ text, command, want string }{
		{"# id,dose\nA,1\n", "{id} {dose}", "A|1"},
		{"\"id\" \"dose\"\n\"1\" \"A b\" 1\n", "{column1} {id} {dose}", "1|A b|1"},
		{"id,dose\nA,\"x\r\n# y\r\n\rz\"\n", "{dose}", "x\n# y\n\rz"},
		{"id,dose\rA,\"x\ry\"\r", "{dose}", "x\ny"},
		{"id,dose\nA,\"1 Main St\nSpringfield, IL\"\n", "{dose}", "1 Main St\nSpringfield, IL"},
	} {
		got := readFile(asSheet, c.text, tasks.Reading{Command: strings.Fields(c.command)})
		if got.tasks != c.want || len(got.notes) != 1 {
			t.Errorf("%q: got %q, %v and the notes %q; want %q", c.text, got.tasks, got.err, got.notes, c.want)
			continue
		}
		golden.Check(t, fmt.Sprint(i), got.notes[0])
	}
}

func TestPlainForms(t *testing.T) {
	for _, c := range []struct{ text, command, want string }{
		{"#SampleID\tdose\nA\t1\n", "{#SampleID} {dose}", "A|1"},
		{"#\tid\n1\tA\n", "{id}", "A"},
		{"id,colour\nA,#ff0000\n", "{colour}", "#ff0000"},
		{"\"id\",\"dose\"\n\"A\",1,\n", "{id} {dose}", "A|1"},
		{"id;dose\nA;0,5\n", "{id} ${dose}", "A|${dose}"},
		{"id;dose\nA;\"0,5\"\nB;1,2,3\n", "{dose}", "0,5 / 1,2,3"},
		{"id,dose\nid,1\nTotal,2\nsum,3\n", "{id} {dose}", "id|1 / Total|2 / sum|3"},
		{"\"my\nid\";dose\nA;1\n", "{dose}", "1"},
		{"id,dose\n,1\nB,2\n", "{id} {dose}", "|1 / B|2"},
		{"id,note\nA,\n", "{id}", "A"},
		{",id\n,A\n", "{column1} {id/.}", "|A"},
		{"id,dose\r,file\nA,1\r,a.fq\nB,2\r,b.fq\n", "{id} {dose} {file}", "A|1|a.fq / B|2|b.fq"},
		{"id\r\tdose\r\nA\r\t1\r\n", "{id}", "A"},
		{"id,dose\nA,1\rB,2\nC,3\rD,4\r\nE,5\n", "{id}", "A / B / C / D / E"},
		{",id\r,A\r,B\n", "{column1} {id}", "|A / |B"},
		{"id,dose\nA,\"x\ry\"\nB,\"x\rz\"\n", "{id}", "A / B"},
		{"id,lane,run\nA,1,1\nB,2,3\n", "A{2}C{3} {id}", "A{2}C{3}|A / A{2}C{3}|B"},
		{"task,x,state,zorilla_run\n1,\"0,5\",done,r\n", "{x}", "0,5"},
	} {
		got := readFile(asSheet, c.text, tasks.Reading{Command: strings.Fields(c.command)})
		if got.tasks != c.want || got.notes != nil {
			t.Errorf("%q: got %q, %v and the notes %q; want %q", c.text, got.tasks, got.err, got.notes, c.want)
		}
	}

	if got := readFile(asList, "#!/bin/sh\n#echo 1\necho 2\n", tasks.Reading{EachIsCommand: true}); got.tasks != "echo 2" {
		t.Errorf("commands: got %q and %v", got.tasks, got.err)
	}
	withGrid := tasks.Flags{Each: []string{"@f"}, Grid: []string{"colour=@f"}}
	if got := readFile(withGrid, "true\n#ff0000\n", tasks.Reading{EachIsCommand: true}); got.err == nil {
		t.Errorf("a list of --grid beside commands: got %q, want an error", got.tasks)
	}
}

// Without a placeholder, nothing shows whether a comment above the first row is the header.
func TestCommentThatMayBeHeader(t *testing.T) {
	for text, isAmbiguous := range map[string]bool{
		"# id,dose\nA,1\nB,2\n":               true,
		"# id\nA\nB\n":                        true,
		"# id,dose\n\nid,dose\nA,1\n":         false,
		"# my samples, day 2\nid,dose\nA,1\n": false,
		"# samples\nid,dose\nA,1\n":           false,
	} {
		if got := readFile(asSheet, text, tasks.Reading{Command: []string{"sim"}}); (got.err != nil) != isAmbiguous {
			t.Errorf("%q: got %q and %v", text, got.tasks, got.err)
		}
	}
}

// An ambiguous file is refused. With AsData, it gives the tasks in asData, or is refused too if that is empty.
func TestAmbiguousForms(t *testing.T) {
	for _, c := range []struct{ name, text, asData string }{
		{"hash", "id,dose\nA,1\n#X,9\n", "A|1 / #X|9"},
		{"hash after margin", ",id,dose\n,#X,9\n", "#X|9"},
		{"quoted comment", "id,dose\n\"# a, b\",\n", "# a, b|"},
		{"decimal comma", "id;dose\nA;0,5\n", "A|0,5"},
		{"quoted decimal comma", "id,dose\nA,\"1.234,5\"\n", "A|1.234,5"},
		{"all quoted", "\"id\";\"dose\"\n\"A\";\"0,5\"\n", "A|0,5"},
		{"thousands", "id\tdose\nA\t1,234.5\n", "A|1,234.5"},
		{"used ditto", "id,dose\nA,1\nB,\"\nC,\"\n", `A|1 / B|" / C|"`},
		{"open quote", "id,dose\nA,\"1\nB,2\n", `A|"1 / B|2`},
		{"swallowed row", "id,dose,note\nA,1,\"big\nB,2,5\"\n", "A|1"},
		{"swallowed row with spaces", "id, dose, note\nA,1,\"big\nB, 2, 5\"\n", "A|1"},
		{"three dittos", "id,dose,a,b\nA,1,x,y\nB,\",\",\"\nC,\",\",\"\n", "A|1 / B|,"},
		{"totals", "id,dose\nA,1\nTotal:,1\n,\n", "A|1 / Total:|1"},
		{"units", "id,dose\n,mg\nA,1\n", "|mg / A|1"},
		{"other header", "id,dose\nA,1\ndose,id\n", "A|1 / dose|id"},
		{"similar header", "id,dose,x\nA,1,\nID,Dose,y\n", "A|1 / ID|Dose"},
		{"later section", "id,dose\nA,1\n[Cloud],\n", "A|1 / [Cloud]|"},
		{"sections", "[Header],\nDate,2026-03-04\n[Data],\nid,dose\nA,1\n", ""},
		{"sections of other columns", "[Header]\nDate,2026-03-04\n", ""},
		{"sorted", "A,1\nid,dose\nx,2\n", ""},
		{"sorted with empty cells", "A,1,\nid,dose,note\nx,2,\n", ""},
		{"two tables", "a,b\n1,2\n\nid,dose\nx,2\n", ""},
		{"hash note", "id,dose\n#note\nA,1\n", ""},
		{"short", "id\tdose\tnote\nA\t1\n", ""},
		{"unclosed", "id,dose\n\"A, b,1\n", ""},
		{"unknown header", "Doses\nID,Dose\nA,1\n", ""},
		{"unquoted row names", "id\tdose\n1\tA\t0.5\n", ""},
		{"quoted header and a long row", "\"id\",\"dose\"\n1,0,5\n", ""},
		{"split number", "id,dose\nA,1\nB,0,5\n", ""},
		{"spaces", "id dose\nA 1\n", ""},
		{"bars", "id|dose\nA|1\n", ""},
		{"latin", "id,dose\r\r\nM\xfcller,1\r\r\n", ""},
		{"damaged", "\xff\xfea\x00\n\x00b", ""},
		{"list hash", "A\n#ff0000\n", "A / #ff0000"},
		{"list latin", "\uFEFFA\rM\xfcller\r", ""},
		{"list with added text", "A\r.fq\nB\r.fq\n", ""},
		{"list of comments", "# A\n", ""},
	} {
		flags := asSheet
		if strings.HasPrefix(c.name, "list") {
			flags = asList
		}
		got := readFile(flags, c.text, tasks.Reading{})
		if got.err == nil {
			t.Errorf("%s: got the tasks %q, want an error", c.name, got.tasks)
			continue
		}
		golden.Check(t, c.name, got.err)

		accepted := readFile(flags, c.text, tasks.Reading{AsData: true})
		if accepted.tasks != c.asData {
			t.Errorf("%s: as data, got %q and %v, want %q", c.name, accepted.tasks, accepted.err, c.asData)
		}
		if accepted.err != nil {
			continue
		}
		again := readFile(flags, c.text, tasks.Reading{Earlier: accepted.sweep})
		if again.tasks != c.asData || again.warnings != nil {
			t.Errorf("%s: in a rerun, got %q, %v and the warnings %q; want %q", c.name, again.tasks, again.err, again.warnings, c.asData)
		}
	}
}

// A stored sweep may have spaces and comments among its values. Its tasks keep them, and new rows are read as usual.
func TestStoredValuesStay(t *testing.T) {
	for name, c := range map[string]struct {
		flags      tasks.Flags
		text, want string
		stored     []tasks.Param
	}{
		"sheet": {asSheet, "id, dose\nA, 1\n# X,9\nid, dose\nB,a\\b \r\r\nC, 1\n# Y,9\n", "A| 1 / # X|9 / id| dose / B|a/b \r / C|1", []tasks.Param{
			{Name: "id", Column: true, Values: []string{"A", "# X", "id", "B"}},
			{Name: "dose", Column: true, Joined: true, Values: []string{" 1", "9", " dose", "a/b \r"}},
		}},
		"line ends": {asSheet, "id,dose\r\r\nA,1\r\r\n", "A|1\r", []tasks.Param{
			{Name: "id", Column: true, Values: []string{"A"}},
			{Name: "dose", Column: true, Joined: true, Values: []string{"1\r"}},
		}},
		"added column": {asSheet, "id\r,dose\nA\r,1\n", "A\r|1", []tasks.Param{
			{Name: "id", Column: true, Values: []string{"A\r"}},
			{Name: "dose", Column: true, Joined: true, Values: []string{"1"}},
		}},
		"list with an added column": {asList, "A\r,1\nB\r,2 \n", "A\r,1 / B\r,2 ", []tasks.Param{{Listed: true, Values: []string{"A\r,1", "B\r,2 "}}}},
		"margin": {asSheet, ",id,dose\n,A, 1\n", "A| 1", []tasks.Param{
			{Name: "column1", Column: true, Values: []string{""}},
			{Name: "id", Column: true, Joined: true, Values: []string{"A"}},
			{Name: "dose", Column: true, Joined: true, Values: []string{" 1"}},
		}},
		"list": {asList, "# first\nA \n\xfc\nB \n# new\n", "# first / A  / \xfc / B", []tasks.Param{{Listed: true, Values: []string{"# first", "A ", "\xfc"}}}},
	} {
		stored := &tasks.Sweep{Params: c.stored}
		got := readFile(c.flags, c.text, tasks.Reading{Earlier: stored})
		if got.tasks != c.want || len(got.warnings) != 1 {
			t.Errorf("%s: got %q, %v and the warnings %q; want %q", name, got.tasks, got.err, got.warnings, c.want)
			continue
		}
		golden.Check(t, name, got.warnings[0])
		if _, unnamed, err := stored.Extend(got.sweep); unnamed != nil || err != nil {
			t.Errorf("%s: the tasks %v no longer match: %v", name, unnamed, err)
		}
	}
}

// A task whose stored value has a carriage return gets the clean value when the file is corrected.
func TestCorrectedLineEnds(t *testing.T) {
	stored := &tasks.Sweep{Params: []tasks.Param{{Name: "id", Column: true, Values: []string{"A\r"}}}}
	got := readFile(asSheet, "id\nA\n", tasks.Reading{Command: []string{"{id}"}, Earlier: stored})
	if got.tasks != "A" {
		t.Errorf("got %q and %v", got.tasks, got.err)
	}
}

// A tasks.csv gives the values of its sweep again.
func TestOwnTableKeepsSpaces(t *testing.T) {
	values := []string{"a\t", "\u00a0b", " c", "0,5", "#d"}
	var b strings.Builder
	if err := tasks.NewTable(&tasks.Sweep{Params: []tasks.Param{{Name: "id", Values: values}}}).Write(&b); err != nil {
		t.Fatal(err)
	}
	got := readFile(asSheet, b.String(), tasks.Reading{Command: []string{"{id}"}})
	if diff := cmp.Diff(strings.Join(values, " / "), got.tasks); diff != "" {
		t.Errorf("%v (-want +got):\n%s", got.err, diff)
	}
}

// endless repeats a text, and counts the bytes that were read.
type endless struct {
	text string
	read int
}

func (e *endless) Read(p []byte) (int, error) {
	n := copy(p, e.text[e.read%len(e.text):])
	e.read += n
	return n, nil
}

func TestReadFileLimits(t *testing.T) {
	for _, line := range []string{"a\n", "a\r"} {
		file := &endless{text: strings.Repeat(line, 4096)}
		if _, err := tasks.ReadFile(file); err == nil || file.read > 3*tasks.MaxFileLines {
			t.Errorf("lines of %q: got %v after %d bytes", line, err, file.read)
		}
	}

	_, err := tasks.ReadFile(&endless{text: strings.Repeat("a", 1<<16)})
	if _, ok := errors.AsType[*textfile.SizeError](err); !ok {
		t.Errorf("one endless line: got %v, want a SizeError", err)
	}

	data, err := tasks.ReadFile(io.LimitReader(&endless{text: "a\r\n"}, 3*tasks.MaxFileLines))
	if err != nil || len(data) != 3*tasks.MaxFileLines {
		t.Fatalf("at the limit: got %d bytes and %v", len(data), err)
	}
	golden.Check(t, "list", readFile(asList, string(data), tasks.Reading{}).err)
	golden.Check(t, "sheet", readFile(asSheet, string(data), tasks.Reading{}).err)
}

func FuzzSheet(f *testing.F) {
	for seed := range 4 {
		f.Add(typeSheet(rand.New(rand.NewPCG(uint64(seed), 1)), [][]string{{"id", "dose"}, {"A", "1"}, {"B,", "2"}}))
	}
	f.Fuzz(func(t *testing.T, text string) {
		first := readFile(asSheet, text, tasks.Reading{AsData: true})
		if first.sweep == nil {
			return
		}
		again := readFile(asSheet, text, tasks.Reading{AsData: true, Earlier: first.sweep})
		if first.err != nil || again.err != nil {
			t.Fatalf("got %v, and in a rerun %v", first.err, again.err)
		}
		if diff := cmp.Diff(first.sweep, again.sweep); diff != "" && again.warnings == nil {
			t.Errorf("a rerun reads other tasks (-first +rerun):\n%s", diff)
		}
	})
}

func BenchmarkSheet(b *testing.B) {
	var text strings.Builder
	text.WriteString("id,group,dose,file\n")
	for i := range 1_000_000 {
		fmt.Fprintf(&text, "s%d,control,%d.5,data/s%[1]d.fq\n", i, i%100)
	}
	here := files{"f": text.String()}.files()
	here.Command = []string{"{id}", "{dose}"}

	b.ReportAllocs()
	for b.Loop() {
		if _, err := tasks.Parse(asSheet, here); err != nil {
			b.Fatal(err)
		}
	}
}
