package command

import (
	"bytes"
	"fmt"
	"os"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

// maxScript is the size in bytes of the largest script that is inspected and fixed.
const maxScript = 16 << 20

// checkEncoding sets c.NeedsFix if the script has a byte order mark or Windows line endings. Unix treats the carriage
// return as part of the line, and so as part of the interpreter's name or of an argument.
func (c *Command) checkEncoding() {
	info, err := os.Stat(c.path(c.Script))
	if err != nil || info.Size() > maxScript {
		return
	}

	data, err := os.ReadFile(c.path(c.Script))
	if err != nil || isProgram(data) {
		return
	}

	text := format.UTF8(data)
	marked, crlf := !bytes.Equal(text, data), bytes.Contains(text, []byte("\r\n"))
	switch {
	case marked && !bytes.HasSuffix(data, text):
		c.warn("%s is UTF-16 with a byte order mark; the workers get a UTF-8 copy", c.Script)
	case marked && crlf:
		c.warn("%s has a byte order mark and Windows line endings; the workers get a corrected copy", c.Script)
	case marked:
		c.warn("%s starts with a byte order mark; the workers get a copy without it", c.Script)
	case crlf:
		c.warn("%s has Windows line endings; the workers get a copy with Unix line endings", c.Script)
	default:
		return
	}
	c.NeedsFix = true
}

func (c *Command) warn(format string, args ...any) {
	c.Notes = append(c.Notes, fmt.Sprintf(format, args...))
}

// FixEncoding returns the text of a script as UTF-8, without a byte order mark, and with Windows line endings
// converted to Unix ones.
func FixEncoding(data []byte) []byte {
	return bytes.ReplaceAll(format.UTF8(data), []byte("\r\n"), []byte("\n"))
}
