package tasks_test

import (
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

func TestExtractedKeyHidesNoPrintedKey(t *testing.T) {
	got := tasks.Row{Result: `{"a": 1, "extracted.a": 2}`, Extracted: `{"a": 3, "b": 4}`}.Fields()
	want := []tasks.Field{{Key: "a", Value: "1"}, {Key: "extracted.a", Value: "2"}, {Key: "extracted.extracted.a", Value: "3"}, {Key: "b", Value: "4"}}
	if !slices.Equal(got, want) {
		t.Errorf("fields: %v, want %v", got, want)
	}
}
