package tasks_test

import (
	"encoding/csv"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestObjectIn(t *testing.T) {
	long := `"` + strings.Repeat("x", tasks.MaxObject) + `"`
	for output, want := range map[string]string{
		"{\"a\": 1}\n":                `{"a": 1}`,
		"reading\n{\"a\": 1}\r\n\n":   `{"a": 1}`,
		"{\n  \"a\": [1,\r\n 2]\n}\n": `{ "a": [1, 2] }`,
		"{\"a\": 1}\n{\"a\": 2}\n":    `{"a": 2}`,
		"{ }":                         "{ }",
		"":                            "",
		"0.5\n":                       "",
		"{\"a\": 1}\ndone\n":          "",
		"{\"a\": " + long + "}":       "",
		"{\n\"a\": " + long + "\n}\n": "",
	} {
		if got, err := tasks.ObjectIn([]byte(output)); got != want || (err == nil) != (want != "") {
			t.Errorf("ObjectIn(%.40q) = %q, %v; want %q", output, got, err, want)
		}
	}
}

func TestNoColumnMixesPrintedAndExtractedValues(t *testing.T) {
	table := tasks.NewTable(&tasks.Sweep{Numbers: tasks.Numbers{1, 2, 3}})
	table.Set(0, tasks.Row{State: tasks.Done, Result: "a warning", Extracted: `{"a": 10, "b": 100}`})
	table.Set(1, tasks.Row{State: tasks.Done, Result: `{"a": 2, "extracted.a": -2}`, Extracted: `{"a": 20}`})
	table.Set(2, tasks.Row{State: tasks.Done, Result: `{"a": 3}`})
	var b strings.Builder
	if err := table.Write(&b); err != nil {
		t.Fatal(err)
	}
	lines, err := csv.NewReader(strings.NewReader(b.String())).ReadAll()
	if err != nil {
		t.Fatal(err)
	}

	first := slices.Index(lines[0], "peak_memory") + 1
	for i, want := range []string{"a,extracted.a,extracted.extracted.a,b", ",,10,100", "2,-2,20,", "3,,,"} {
		if got := strings.Join(lines[i][first:len(lines[i])-2], ","); got != want {
			t.Errorf("line %d has the cells %s, want %s", i+1, got, want)
		}
	}
}

func TestExtractedKeysDisplaceNoPrintedKey(t *testing.T) {
	var many []string
	for i := range tasks.MaxKeys {
		many = append(many, fmt.Sprintf(`"k%d": 1`, i))
	}
	table := tasks.NewTable(&tasks.Sweep{Numbers: tasks.Numbers{1, 2}})
	table.Set(0, tasks.Row{State: tasks.Done, Extracted: "{" + strings.Join(many, ",") + "}"})
	table.Set(1, tasks.Row{State: tasks.Done, Result: `{"loss": 1}`})
	if keys, omitted := table.Keys(); len(keys) != tasks.MaxKeys || keys[0] != "loss" || !omitted {
		t.Errorf("%d keys from %s on, omitted %v; want %d from loss on, true", len(keys), keys[0], omitted, tasks.MaxKeys)
	}
}
