package tasks_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// files is a fake file system. It maps a file name to its content, and a glob to its matches.
type files map[string]string

func (f files) files() tasks.Files {
	return tasks.Files{
		Read: func(name string) ([]byte, error) {
			if text, ok := f[name]; ok {
				return []byte(text), nil
			}
			return nil, &os.PathError{Op: "open", Path: name, Err: os.ErrNotExist}
		},
		Glob: func(pattern string) ([]string, error) {
			if pattern == "[" {
				return nil, errors.New("syntax error in pattern")
			}
			return strings.Fields(f[pattern]), nil
		},
	}
}

func TestParse(t *testing.T) {
	here := files{"*.fq": "a.fq b.fq", "-": "x\n", "list": "\uFEFFone, two\r\n\r\n  \nthree\n", "empty": "\n \n", "binary": "a\x00b", "wide": "\xff\xfe\xe9\x00\r\x00\n\x00b\x00", "alphas": "0.1\n0.2\n"}
	array := func(text ...string) tasks.Flags { return tasks.Flags{Array: text} }
	each := func(text ...string) tasks.Flags { return tasks.Flags{Each: text} }
	grid := func(text ...string) tasks.Flags { return tasks.Flags{Grid: text} }
	for _, c := range []struct {
		want tasks.Flags
		got  string // numbers and values of all tasks
		most int
	}{
		{array("1-4"), "1 2 3 4", 0},
		{array("0-9:3,20"), "0 3 6 9 20", 0},
		{array("1-3%2"), "1 2 3", 2},
		{tasks.Flags{Array: []string{"1-3%5"}, MaxConcurrent: 2}, "1 2 3", 2},
		{array("1-3,2-4", "4-5"), "1 2 3 4 5", 0},
		{array("7"), "7", 0},
		{each("*.fq"), "1:a.fq 2:b.fq", 0},
		{each("@list"), "1:one, two 2:three", 0},
		{each("*.fq", "-"), "1:a.fq 2:b.fq 3:x", 0},
		{grid("s=1-3", "lr=1e-3,0.1"), "1:1/1e-3 2:1/0.1 3:2/1e-3 4:2/0.1 5:3/1e-3 6:3/0.1", 0},
		{grid("a=0.1-0.5:0.2,x"), "1:0.1 2:0.3 3:0.5 4:x", 0},
		{grid("a=-1-10:5.5,0.00-0.25:0.25"), "1:-1.0 2:4.5 3:10.0 4:0.0 5:0.25", 0},
		{grid("a=008-010"), "1:008 2:009 3:010", 0},
		{grid("a=-2-2:2"), "1:-2 2:0 3:2", 0},
		{grid("a=[64,64],[128,(1,2)]"), "1:[64,64] 2:[128,(1,2)]", 0},
		{grid(`a={"x":"},","y":2},{}`), `1:{"x":"},","y":2} 2:{}`, 0},
		{grid(`a="a,b",'c,\'d',e\,f,k="1,2",it's,C:\x,""`), `1:a,b 2:c,'d 3:e,f 4:k="1,2" 5:it's 6:C:\x 7`, 0},
		{grid(`a="2019-2020",1-2,1`), "1:2019-2020 2:1 3:2 4:1", 0},
		{grid("a=:)"), "1::)", 0},
		{grid("a=@wide"), "1:é 2:b", 0},
		{grid("a=@alphas"), "1:0.1 2:0.2", 0},
		{tasks.Flags{Each: []string{"*.fq"}, Grid: []string{"k=1,2"}}, "1:a.fq/1 2:a.fq/2 3:b.fq/1 4:b.fq/2", 0},
	} {
		s, err := tasks.Parse(c.want, here.files())
		if err != nil {
			t.Errorf("%v: %v", c.want, err)
			continue
		}
		var list []string
		for i := range s.Count() {
			list = append(list, strings.TrimSuffix(tasks.Name(s.Number(i))[len("task-"):]+":"+strings.Join(s.Values(i), "/"), ":"))
			if at := s.Index(s.Number(i)); at != i {
				t.Errorf("%v: task number %d has index %d, want %d", c.want, s.Number(i), at, i)
			}
		}
		if got := strings.Join(list, " "); got != c.got || s.MaxConcurrent != c.most {
			t.Errorf("%v:\ngot  %s, %d at once\nwant %s, %d at once", c.want, got, s.MaxConcurrent, c.got, c.most)
		}
		if err := s.Check(); err != nil {
			t.Errorf("%v: %v", c.want, err)
		}
	}

	for _, flags := range []tasks.Flags{
		array("10-1"),
		array(""),
		array("a-b"),
		array("1-3%0"),
		array("1-10:0"),
		array("-5"),
		array("1-10000000"),
		array("1-99999999999999999999"),
		array("0.5-1:0.5"),
		{Array: []string{"1-2"}, Grid: []string{"array=1"}},
		each("*.gz"),
		each(""),
		each("["),
		each("@none"),
		each("@empty"),
		each("@binary"),
		grid(""),
		grid("./sim"),
		grid("a="),
		grid("a=1,,2"),
		grid("a=[1,2"),
		grid("a=[0,1),[1,2)"),
		grid(`a="x,y`),
		grid("season=2019-2020,2020-2021"),
		{Each: []string{"*.fq"}, Grid: []string{"value=1"}},
		grid("a=9-1"),
		grid("a=0.1-0.9"),
		grid("state=1,2"),
		grid("1a=2"),
		grid("a=1", "a=2"),
		grid("a=1-1000", "b=1-1000", "c=1-10"),
		grid("a=1-1000000000", "b=1-1000000000", "c=1-1000000000"),
	} {
		_, err := tasks.Parse(flags, here.files())
		if err == nil {
			t.Errorf("Parse(%v) succeeded, want an error", flags)
		}
		golden.Check(t, fmt.Sprintf("array=%q each=%q grid=%q", flags.Array, flags.Each, flags.Grid), err)
	}
}

func TestTable(t *testing.T) {
	s, err := tasks.Parse(tasks.Flags{Grid: []string{"lr=0.1,0.2", "note=@notes"}}, files{"notes": "plain\nwith, \"quotes\"\n"}.files())
	if err != nil {
		t.Fatal(err)
	}
	table := tasks.NewTable(s)
	table.Set(1, tasks.Row{State: tasks.Done, Seconds: 1.25, Site: "lab", Host: "pc1", Result: "loss, 0.5", Usage: tasks.Usage{CPU: 1.125, Memory: 3_000_000}, Run: "ab12cd34"})
	table.Set(2, tasks.Row{State: tasks.Failed, Exit: 137, Seconds: 0.5, Site: "lab", Host: "pc2"})
	var b strings.Builder
	if err := table.Write(&b); err != nil {
		t.Fatal(err)
	}
	want := `task,lr,note,state,exit,seconds,site,host,result,cpu_seconds,peak_memory,outdated,zorilla_run
1,0.1,plain,waiting,,,,,,,,,
2,0.1,"with, ""quotes""",done,0,1.250,lab,pc1,"loss, 0.5",1.125,3000000,,ab12cd34
3,0.2,plain,failed,137,0.500,lab,pc2,,,,,
4,0.2,"with, ""quotes""",waiting,,,,,,,,,
`
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Error(diff)
	}
}

// A large table has many blocks of rows, and is read in many pieces.
func TestLargeTable(t *testing.T) {
	s, err := tasks.Parse(tasks.Flags{Array: []string{"9000-11999,1-6000:2"}}, tasks.Files{})
	if err != nil {
		t.Fatal(err)
	}
	row := func(i int) tasks.Row {
		r := tasks.Row{State: tasks.Done, Seconds: float64(i) / 8, Site: "lab", Host: strconv.Itoa(i % 7), Result: strings.Repeat("x\n", i%50), Usage: tasks.Usage{Memory: int64(i) << 24}}
		if i%1000 == 0 {
			r.State = tasks.Failed
			r.Exit = -i
			r.Result = strings.Repeat("y", 70*i)
		}
		return r
	}
	table := tasks.NewTable(s)
	for i := range s.Count() {
		table.Set(i, tasks.Row{State: tasks.Failed, Result: "replaced"})
		table.Set(i, row(i))
	}
	again := reread(t, s, table)
	for i := range s.Count() {
		if got := again.Row(i); got != row(i) {
			t.Fatalf("row %d is %.200v, want %.200v", i, got, row(i))
		}
	}
	if got := table.Count(tasks.Failed); got != 6 {
		t.Errorf("%d tasks have failed, want 6", got)
	}
}

func TestLastLine(t *testing.T) {
	for text, want := range map[string]string{
		"":                        "",
		"\n\n":                    "",
		"a\nb\n":                  "b",
		"a\nb":                    "b",
		"10 %\r50 %\rdone\r\n\n":  "done",
		"a\x1b[1mb\xff\n":         "ab",
		"x\n" + longLine + "\n\n": longLine[:1000],
		longObject + "\n":         longObject,
		longObject + "}":          longObject[:1000],
		`{"ab":"` + strings.Repeat("x", tasks.MaxObject) + `"}`: `{"ab":"` + strings.Repeat("x", 993),
	} {
		if got := tasks.LastLine([]byte(text)); got != want {
			t.Errorf("%.40q: got %q, want %q", text, got, want)
		}
	}
}

var (
	longLine   = strings.Repeat("ä", 700)
	longObject = `{"a":"` + longLine + `"}`
)

func TestNumbersInJSON(t *testing.T) {
	for array, maxSize := range map[string]int{"3,1,2": 10, "0-99999": 30, "5-2000,1": 10_000, "1-4001:2": 10_000} {
		s, err := tasks.Parse(tasks.Flags{Array: []string{array}}, tasks.Files{})
		if err != nil {
			t.Fatal(err)
		}
		var got tasks.Numbers
		data, err := json.Marshal(s.Numbers)
		if err == nil {
			err = json.Unmarshal(data, &got)
		}
		if err != nil || !slices.Equal(got, s.Numbers) || len(data) > maxSize {
			t.Errorf("%s: the %d bytes %.40s decode to %d numbers, with error %v", array, len(data), data, len(got), err)
		}
	}
	for _, text := range []string{`{"count":-1}`, `{"count":99999999999}`} {
		if err := json.Unmarshal([]byte(text), new(tasks.Numbers)); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

func TestJoinedParams(t *testing.T) {
	s := &tasks.Sweep{Params: []tasks.Param{
		{Name: "a", Values: []string{"1", "2"}},
		{Name: "b", Values: []string{"x", "y"}, Joined: true},
		{Name: "c", Values: []string{"p", "q", "r"}},
	}}
	if err := s.Check(); err != nil {
		t.Fatal(err)
	}

	var got []string
	for i := range s.Count() {
		got = append(got, strings.Join(s.Values(i), ""))
	}
	if diff := cmp.Diff([]string{"1xp", "1xq", "1xr", "2yp", "2yq", "2yr"}, got); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]int{3, 3, 1}, s.Strides()); diff != "" {
		t.Error(diff)
	}

	s.Params[2].Joined = true
	if s.Check() == nil {
		t.Error("Check accepts joined parameters of different lengths")
	}
}
