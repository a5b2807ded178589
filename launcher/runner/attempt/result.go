package attempt

import (
	"bytes"
	"os"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// Result returns the [tasks.LastLine] of a file with stdout. End is the [OutputEnd] of that file. Of a line that is longer
// than that, the result has the beginning.
func Result(path string, end []byte) string {
	const lineEnds = "\r\n"
	line := bytes.TrimRight(end, lineEnds+" \t")
	isCut := len(end) == endSize && len(line) > 0 && !bytes.ContainsAny(line, lineEnds)
	if !isCut {
		return tasks.LastLine(end)
	}

	f, err := os.Open(path)
	if err != nil {
		return tasks.LastLine(end)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return tasks.LastLine(end)
	}

	buf := make([]byte, endSize)
	start := max(0, info.Size()-endSize)
	for start > 0 {
		from := max(0, start-endSize)
		n, _ := f.ReadAt(buf[:start-from], from) // the read below shows a failure as an empty result
		i := max(bytes.LastIndexByte(buf[:n], '\n'), bytes.LastIndexByte(buf[:n], '\r'))
		start = from + int64(i+1)
		if i >= 0 {
			break
		}
	}
	n, _ := f.ReadAt(buf, start)
	return tasks.LastLine(buf[:n])
}
