package command

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// ParseScript parses shell code in order to examine it. With an error it returns the statements before that, because a
// shell runs those.
//
// A shell accepts any bytes, such as a comment in Latin-1, and the parser only UTF-8. Others become the wildcard "?", so
// the positions in the result do not apply to the text.
func ParseScript(text string) (*syntax.File, error) {
	file := new(syntax.File)
	for statement, err := range syntax.NewParser().StmtsSeq(strings.NewReader(strings.ToValidUTF8(text, "?"))) {
		if err != nil {
			return file, err
		}
		file.Stmts = append(file.Stmts, statement)
	}
	return file, nil
}
