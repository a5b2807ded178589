package git

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/diff"
)

// A version is one side of a change. Its mode is empty if the file does not exist.
type version struct {
	mode    string
	content []byte
}

// appendPatch appends the change of one file in the format of git diff --binary. Git cannot write it, because that
// would read the work tree, which may have changed since the files were sent.
func (r *Repo) appendPatch(b []byte, name string, from, to version) []byte {
	bothExist := from.mode != "" && to.mode != ""
	if bothExist && (from.mode == modeLink) != (to.mode == modeLink) {
		return r.appendPatch(r.appendPatch(b, name, from, version{}), name, version{}, to)
	}

	oldName := quote("a/" + name)
	newName := quote("b/" + name)
	oldID := r.idOf(from.content)
	newID := r.idOf(to.content)
	b = fmt.Appendf(b, "diff --git %s %s\n", oldName, newName)
	switch {
	case from.mode == "":
		b = fmt.Appendf(b, "new file mode %s\n", to.mode)
		oldName = "/dev/null"
		oldID = strings.Repeat("0", len(oldID))
	case to.mode == "":
		b = fmt.Appendf(b, "deleted file mode %s\n", from.mode)
		newName = "/dev/null"
		newID = strings.Repeat("0", len(newID))
	case from.mode != to.mode:
		b = fmt.Appendf(b, "old mode %s\nnew mode %s\n", from.mode, to.mode)
	}
	if bytes.Equal(from.content, to.content) {
		return b
	}

	b = fmt.Appendf(b, "index %s..%s", oldID, newID)
	if from.mode == to.mode {
		b = append(b, " "+to.mode...)
	}
	b = append(b, '\n')
	if !isText(from.content) || !isText(to.content) {
		return appendLiteral(append(b, "GIT binary patch\n"...), to.content)
	}
	_, hunks, _ := bytes.Cut(diff.Diff(oldName, from.content, newName, to.content), []byte("\n")) // the first line is a header
	return append(b, hunks...)
}

func isText(content []byte) bool { return bytes.IndexByte(content, 0) < 0 }

// quote quotes a path for a patch, if it has a space or a character that git would quote.
func quote(name string) string {
	quoted := quoteAlways(name)
	if quoted == `"`+name+`"` && !strings.Contains(name, " ") {
		return name
	}
	return quoted
}

// quoteAlways returns a path as a string of C.
func quoteAlways(name string) string {
	var b strings.Builder
	for _, c := range []byte(name) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			fmt.Fprintf(&b, `\%03o`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return `"` + b.String() + `"`
}

// appendLiteral appends the content of a binary file. It is compressed, and written in lines of base 85. The first
// character of a line gives its number of bytes.
func appendLiteral(b, content []byte) []byte {
	const (
		lengths = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
		digits  = "0123456789" + lengths + "!#$%&()*+-;<=>?@^_`{|}~"
	)
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed)
	_, _ = w.Write(content) // a buffer accepts every write
	w.Close()

	b = fmt.Appendf(b, "literal %d\n", len(content))
	for line := range slices.Chunk(packed.Bytes(), len(lengths)) {
		b = append(b, lengths[len(line)-1])
		for group := range slices.Chunk(line, 4) {
			var padded [4]byte
			copy(padded[:], group)
			n := binary.BigEndian.Uint32(padded[:])
			for unit := uint32(85 * 85 * 85 * 85); unit > 0; unit /= 85 {
				b = append(b, digits[n/unit%85])
			}
		}
		b = append(b, '\n')
	}
	return append(b, '\n')
}
