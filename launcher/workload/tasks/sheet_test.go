package tasks_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func parseSheet(name, text string, grid ...string) (*tasks.Sweep, error) {
	return tasks.Parse(tasks.Flags{Table: name, Grid: grid}, files{name: text}.files())
}

// rowsOf returns the names of a sweep's parameters and the values of each task, separated by "|".
func rowsOf(s *tasks.Sweep) []string {
	var names []string
	for _, p := range s.Params {
		names = append(names, p.Name)
	}
	rows := []string{strings.Join(names, "|")}
	for i := range s.Count() {
		rows = append(rows, strings.Join(s.Values(i), "|"))
	}
	return rows
}

func TestSheet(t *testing.T) {
	for _, c := range []struct {
		name, text string
		want       []string
	}{
		{"text.csv", "a,b\n007,1e3\n1-3,\n x ,NA", []string{"a|b", "007|1e3", "1-3|", "x|NA"}},
		{"quotes.csv", "a,b\n\"x,y\",\"1\n\"\"2\"\"\"\n", []string{"a|b", "x,y|1\n\"2\""}},
		{"repeated.csv", "a\nx\nx\n", []string{"a", "x", "x"}},
		{"excel.csv", "\uFEFFa,b,,\r\n1,2,,\r\n,,,\r\n\r\n3,4\r\n,,,\r\n", []string{"a|b", "1|2", "3|4"}},
		{"europe.csv", "a;b\r\n1,5;2\r\n", []string{"a|b", "1,5|2"}},
		{"both.csv", "id;mass, dry, kg\nx;1,5\n", []string{"id|mass, dry, kg", "x|1,5"}},
		{"quoted header.csv", "\"a;b;c\",d\n1,2\n", []string{"a;b;c|d", "1|2"}},
		{"sep.csv", "\uFEFFsep=:\r\na,b:c\r\n1:2\r\n", []string{"a,b|c", "1|2"}},
		{"mac.csv", "a,b\r1,2\r", []string{"a|b", "1|2"}},
		{"wide.txt", "\xff\xfea\x00\t\x00b\x00\r\x00\n\x00\xe9\x00\t\x002\x00", []string{"a|b", "é|2"}},
		{"bare.tsv", "a\tb\n5\" disk\t{\"x\":1,\"y\":2}\n\t2\n", []string{"a|b", "5\" disk|{\"x\":1,\"y\":2}", "|2"}},
		{"one.tsv", "a\n1,2\n", []string{"a", "1,2"}},
		{"pandas.csv", "\n, Sample ID\n0,x\n", []string{"column1|Sample ID", "0|x"}},
	} {
		s, err := parseSheet(c.name, c.text)
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if diff := cmp.Diff(c.want, rowsOf(s)); diff != "" || s.Check() != nil {
			t.Errorf("%s: Check() = %v (-want +got):\n%s", c.name, s.Check(), diff)
		}
	}
}

func TestSheetErrors(t *testing.T) {
	for name, text := range map[string]string{
		"empty":  "",
		"header": "a,b\n,\n",
		"short":  "a,b\n\"1\n\",2\n3\n",
		"long":   "sep=;\na;b;\n1;2;3\n",
		"twice":  "a,b, a\n1,2,3\n",
		"latin":  "a\nM\xfcller\n",
		"xlsx":   "PK\x03\x04\x00",
		"grid":   "k\n1\n",
	} {
		_, err := parseSheet(name, text, "k=1")
		golden.Check(t, name, err)
	}
}

// A sheet combines with other parameters, and its columns may have any names.
func TestSheetInTable(t *testing.T) {
	here := files{"s.csv": "site,task,table.site,value\nx,\"1\n2\",y,z\nu,,v,w\n", "*.fq": "a.fq"}
	s, err := tasks.Parse(tasks.Flags{Table: "s.csv", Each: []string{"*.fq"}, Grid: []string{"k=1,2"}}, here.files())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"u", "v", "w", "a.fq"}, s.FileValues(3)); diff != "" || s.Count() != 4 {
		t.Errorf("got %d tasks, want 4; the last one's file values (-want +got):\n%s", s.Count(), diff)
	}

	var b bytes.Buffer
	written := tasks.NewTable(s)
	written.Set(1, tasks.Row{State: tasks.Done, Site: "das"})
	if err := written.Write(&b); err != nil {
		t.Fatal(err)
	}
	if want := "task,table.table.site,table.task,table.site,table.value,value,k,state,"; !strings.HasPrefix(b.String(), want) {
		t.Errorf("got the table\n%s\nwant the header %s", &b, want)
	}
}

func TestColumnPlaceholders(t *testing.T) {
	s, err := parseSheet("s.csv", "reads,Sample ID,No.,HOME,text\nd/a.b.fq,x y,7,h,t\n")
	if err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]string{ // arguments are separated by "|", and "!" means refused
		"x|{reads.}|{reads/}|{reads//}|{reads/.}": "x|d/a.b|a.b.fq|d|a.b",
		"x|{Sample ID}|{No.}|${HOME}|{HOME}":      "x|x y|7|${HOME}|h",
		`x|{"a": 1}|{a,b}|{a..z}|{}`:              `x|{"a": 1}|{a,b}|{a..z}|{}`,
		"awk|{next}|{print}|{reads}":              "awk|{next}|{print}|d/a.b.fq",
		"fd|-x|cp|{}|{.}|a{3}":                    "fd|-x|cp|{}|{.}|a{3}",
		"x|{1}":                                   "!",
		"x|{mass (g)}":                            "!",
		"awk|{print}|{read}":                      "!",
		"x|{Sample id}":                           "!",
		"x|{read/.}.bam":                          "!",
		"x|{unknown}":                             "!",
		"x|{/.}":                                  "!",
	} {
		argv := strings.Split(command, "|")
		err := s.CheckPlaceholders(argv)
		if want == "!" {
			golden.Check(t, command, err)
		} else if got := strings.Join(s.Command(argv).Args(0), "|"); err != nil || got != want {
			t.Errorf("%s: got %s and %v, want %s", command, got, err, want)
		}
	}
}
