package migrate

import (
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

// resultFilesName listed the result files of a sweep's tasks up to beb37ffa2. A line has a task's number, the run in
// which it ended, and the quoted names of its files.
const resultFilesName = ".tasks.files"

// ResultFiles returns runs/result-files.jsonl for the sweep in an output directory. The error matches [fs.ErrNotExist]
// if the directory has no earlier list.
func ResultFiles(out string) ([]byte, error) {
	text, err := readOld(out, resultFilesName)
	if err != nil {
		return nil, err
	}

	type taskFiles struct {
		Task  int      `json:"task"`
		Run   string   `json:"run"`
		Files []string `json:"files"`
	}
	converted := []byte(`{"v":1}` + "\n")
	for line := range strings.Lines(string(text)) {
		digits, rest, _ := strings.Cut(line, " ")
		run, names, _ := strings.Cut(rest, " ")
		number, err := strconv.Atoi(digits)
		if err != nil { // an empty line, or an interrupted write
			continue
		}

		entry := taskFiles{Task: number, Run: run}
		for {
			quoted, err := strconv.QuotedPrefix(names)
			if err != nil {
				break
			}
			names = names[len(quoted):]
			name, _ := strconv.Unquote(quoted)
			entry.Files = append(entry.Files, name)
		}

		data, err := format.MarshalJSON(entry)
		if err != nil {
			return nil, err
		}
		converted = append(converted, data...)
	}
	return converted, nil
}
