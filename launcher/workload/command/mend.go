package command

import (
	"bytes"
	"fmt"
	"os"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

// maxScript is the size in bytes of the largest script that is inspected and fixed.
const maxScript = 16 << 20

// look sets c.Mend if the script has a byte order mark or Windows line endings. Unix treats the carriage
// return as part of the line, and so as part of the interpreter's name or of an argument.
func (c *Command) look() {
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
		c.note("%s is UTF-16 with a byte order mark: workers get a copy in UTF-8", c.Script)
	case marked && crlf:
		c.note("%s begins with a byte order mark and its lines end as on Windows: workers get a copy without", c.Script)
	case marked:
		c.note("%s begins with a byte order mark: workers get a copy without", c.Script)
	case crlf:
		c.note("the lines of %s end as on Windows: workers get a copy whose lines do not", c.Script)
	default:
		return
	}
	c.Mend = true
}

func (c *Command) note(format string, args ...any) {
	c.Notes = append(c.Notes, fmt.Sprintf(format, args...))
}

// Mend returns the text of a script as UTF-8, without a byte order mark, and with Windows line endings
// converted to Unix ones.
func Mend(data []byte) []byte {
	return bytes.ReplaceAll(format.UTF8(data), []byte("\r\n"), []byte("\n"))
}
