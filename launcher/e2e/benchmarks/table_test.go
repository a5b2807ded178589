package benchmarks_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

const (
	readmePath = "../../../README.md"
	guidePath  = "../../../cmd/zorilla/docs/benchmarks.md"
	chartPath  = "../../../.github/benchmarks.svg"
)

// readmeWorks selects the rows that the README and its chart repeat from the guide. They cover each kind of work, and
// include losses as well as wins.
var readmeWorks = []string{
	"5000 tasks of `/bin/echo`, outputs kept",
	"32 tasks of 5 s where Slurm runs two jobs for each user",
	"320 tasks of 0.5 s on an idle Slurm cluster",
	"56 tasks of 10 s where other jobs leave single cores",
	"core time charged for 45 tasks of 4 s and three of 100 s",
	"10000 empty Python calls",
	"20 MB to 20 hosts at five sites",
	"first output over SSH, new host",
}

// A table is the result of [BenchmarkTable]. It has only what its Markdown text shows, so that the text can
// be parsed again.
type table struct {
	rows    []row
	machine string
	peers   map[string]string // the version of each peer, or the reason why it is missing
}

type row struct {
	work   string
	took   string  // Zorilla's time
	ratios []ratio // in descending order
}

// A ratio is the time of a peer divided by Zorilla's. Zorilla is slower if it is below 1.
type ratio struct {
	peer  string
	value float64
}

// newRow returns the row for timings, of which the first is Zorilla's.
func newRow(work string, timings []timing) row {
	r := row{work: work, took: formatTime(timings[0].took)}
	for _, t := range timings[1:] {
		r.ratios = append(r.ratios, ratio{t.name, round(t.took.Seconds()/timings[0].took.Seconds(), 2)})
	}
	slices.SortStableFunc(r.ratios, func(a, b ratio) int { return cmp.Compare(b.value, a.value) })
	return r
}

// round rounds x to a number of significant digits.
func round(x float64, digits int) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(x, 'g', digits, 64), 64)
	return rounded
}

func formatTime(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprint(round(ms(d), 3), " ms")
	}
	return fmt.Sprint(round(d.Seconds(), 3), " s")
}

func (r ratio) String() string {
	if r.value >= 1 && r.value < 10 {
		return fmt.Sprintf("%.1f×", r.value)
	}
	return fmt.Sprint(r.value, "×")
}

// set adds a row, or replaces the row for the same work.
func (t *table) set(r row) {
	t.rows = append(slices.DeleteFunc(t.rows, func(old row) bool { return old.work == r.work }), r)
}

const tableHeader = "| work | Zorilla | peers that take as long or longer | peers that are faster |\n|---|--:|---|---|\n"

// String returns the table as Markdown.
func (t table) String() string { return t.figures() + t.versions() }

// figures returns the rows and the machine as Markdown.
func (t table) figures() string {
	var text strings.Builder
	text.WriteString(tableHeader)
	for _, r := range t.rows {
		var slower, faster []string
		for _, x := range r.ratios {
			if x.value < 1 {
				faster = append(faster, x.peer+" "+x.String())
			} else {
				slower = append(slower, x.peer+" "+x.String())
			}
		}
		fmt.Fprintf(&text, "| %s | %s | %s | %s |\n", r.work, r.took, strings.Join(slower, ", "), strings.Join(faster, ", "))
	}
	fmt.Fprintf(&text, "\nMachine: %s.\n", t.machine)
	return text.String()
}

// versions returns the line with the versions of the peers.
func (t table) versions() string {
	var peers []string
	for _, name := range slices.Sorted(maps.Keys(t.peers)) {
		peers = append(peers, name+": "+t.peers[name])
	}
	return fmt.Sprintf("\nVersions: %s.\n", strings.Join(peers, "; "))
}

var (
	figuresPattern = regexp.MustCompile(regexp.QuoteMeta(tableHeader) + `((?:\|.*\n)*)\nMachine: (.*)\.\n`)
	tablePattern   = regexp.MustCompile(figuresPattern.String() + `\nVersions: (.*)\.\n`)
)

// parseTable finds the text of [table.String] in a document.
func parseTable(document string) (table, error) {
	m := tablePattern.FindStringSubmatch(document)
	if m == nil {
		return table{}, errors.New("found no table with a machine and versions")
	}
	t := table{machine: m[2], peers: make(map[string]string)}
	for peer := range strings.SplitSeq(m[3], "; ") {
		if name, version, ok := strings.Cut(peer, ": "); ok {
			t.peers[name] = version
		}
	}
	ratioPattern := regexp.MustCompile(`([^ ,][^,]*) ([\d.]+)×`)
	for line := range strings.Lines(m[1]) {
		cells := strings.Split(line, "|")
		if len(cells) != 6 {
			return table{}, fmt.Errorf("row %q does not have four cells", line)
		}
		r := row{work: strings.TrimSpace(cells[1]), took: strings.TrimSpace(cells[2])}
		for _, x := range ratioPattern.FindAllStringSubmatch(cells[3]+","+cells[4], -1) {
			value, err := strconv.ParseFloat(x[2], 64)
			if err != nil || value == 0 {
				return table{}, fmt.Errorf("row %q: %s is not a positive number", line, x[2])
			}
			r.ratios = append(r.ratios, ratio{x[1], value})
		}
		t.rows = append(t.rows, r)
	}
	if m[0] != t.String() {
		return table{}, fmt.Errorf("the table differs from its standard form:\n%s", t)
	}
	return t, nil
}

// update returns t with the measured rows, in the given order of works. Rows for other work are dropped.
// It returns an error if the result would mix figures from two machines.
func (t table) update(measured table, order []string) (table, error) {
	updated := table{machine: measured.machine, peers: make(map[string]string)}
	for _, work := range order {
		matches := func(r row) bool { return r.work == work }
		if i := slices.IndexFunc(measured.rows, matches); i >= 0 {
			updated.rows = append(updated.rows, measured.rows[i])
		} else if i := slices.IndexFunc(t.rows, matches); i >= 0 {
			updated.rows = append(updated.rows, t.rows[i])
		}
	}
	if len(updated.rows) > len(measured.rows) {
		if t.machine != measured.machine {
			return table{}, fmt.Errorf("the other rows were measured on %s; measure all rows", t.machine)
		}
		maps.Copy(updated.peers, t.peers)
	}
	maps.Copy(updated.peers, measured.peers)
	return updated, nil
}

// excerpt returns the part of t that the README shows.
func (t table) excerpt() (table, error) {
	part := table{machine: t.machine}
	for _, work := range readmeWorks {
		i := slices.IndexFunc(t.rows, func(r row) bool { return r.work == work })
		if i < 0 {
			return table{}, fmt.Errorf("the table has no row %q; update readmeWorks", work)
		}
		part.rows = append(part.rows, t.rows[i])
	}
	return part, nil
}

// readTable reads the table from the guide.
func readTable() (table, error) {
	guide, err := os.ReadFile(guidePath)
	if err != nil {
		return table{}, err
	}
	return parseTable(string(guide))
}

// rewriteTable updates the guide's table, and then the README's excerpt and its chart.
func rewriteTable(measured table, order []string) error {
	old, err := readTable()
	if err != nil {
		return err
	}
	t, err := old.update(measured, order)
	if err != nil {
		return err
	}
	if err := replaceInFile(guidePath, tablePattern, t.String()); err != nil {
		return err
	}

	excerpt, err := t.excerpt()
	if err != nil {
		return err
	}
	return rewriteREADME(excerpt)
}

// rewriteREADME replaces the README's table and its chart.
func rewriteREADME(excerpt table) error {
	return errors.Join(
		replaceInFile(readmePath, figuresPattern, excerpt.figures()),
		os.WriteFile(chartPath, []byte(chart(excerpt)), 0o644),
	)
}

func replaceInFile(path string, from *regexp.Regexp, to string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, from.ReplaceAllLiteral(data, []byte(to)), 0o644)
}

func TestREADMEMatchesGuide(t *testing.T) {
	all, err := readTable()
	if err != nil {
		t.Fatal(err)
	}
	excerpt, err := all.excerpt()
	if err != nil {
		t.Fatal(err)
	}

	if golden.Rewrite() {
		if err := rewriteREADME(excerpt); err != nil {
			t.Fatal(err)
		}
	}

	for path, want := range map[string]string{readmePath: excerpt.figures(), chartPath: chart(excerpt)} {
		got, err := os.ReadFile(path)
		if err != nil || !strings.Contains(string(got), want) {
			t.Errorf("%s does not show the guide's figures (error %v); run this test with ZORILLA_REWRITE=1", path, err)
		}
	}
}

func TestTableUpdate(t *testing.T) {
	old, err := parseTable("before\n\n" + tableHeader + `| removed | 1 s | A 2.0× |  |
| kept | 2 s | A 12×, B (b) 1.0× | C 0.05× |
| replaced | 3 s |  | A 0.5× |

Machine: here.

Versions: A: 1.0; B: 2.0.

after
`)
	if err != nil {
		t.Fatal(err)
	}
	measured := table{machine: "here", peers: map[string]string{"A": "1.1", "D": "not measured (exec: no d)"}}
	measured.set(newRow("replaced", []timing{{zorilla, 200 * time.Millisecond}, {"C", 62 * time.Millisecond}, {"A", 333 * time.Millisecond}}))
	order := []string{"replaced", "kept", "never measured"}
	got, err := old.update(measured, order)
	want := tableHeader + `| replaced | 200 ms | A 1.7× | C 0.31× |
| kept | 2 s | A 12×, B (b) 1.0× | C 0.05× |

Machine: here.

Versions: A: 1.1; B: 2.0; D: not measured (exec: no d).
`
	if err != nil || got.String() != want {
		t.Errorf("got error %v and\n%s\nwant\n%s", err, got, want)
	}

	measured.machine = "elsewhere"
	if _, err := old.update(measured, order); err == nil {
		t.Error("update mixed the rows of two machines")
	}
	if _, err := old.update(measured, order[:1]); err != nil {
		t.Errorf("update of all rows on another machine: %v", err)
	}
}
