package help

import (
	"path"
	"strings"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

var (
	link     = lazyregexp.New(`\[([^\]]+)\]\(([^)#]*)[^)]*\)`)
	emphasis = lazyregexp.New("`[^`]*`|\\*\\*?([^*`]|`[^`]*`)+\\*\\*?")
	listItem = lazyregexp.New(`^(-|\d+\.) `)
)

// Page converts a page of the guide to plain text of at most width columns. Code blocks are indented and
// never wrapped. It supports only the Markdown that the guide uses, with each paragraph on one line.
func Page(markdown string, width int) string {
	var b strings.Builder
	var table [][]string
	inCode := false
	for line := range strings.SplitSeq(strings.TrimSpace(markdown)+"\n", "\n") {
		if table != nil && !strings.HasPrefix(line, "|") {
			writeTable(&b, table, width)
			table = nil
		}

		switch {
		case strings.HasPrefix(line, "```"):
			inCode = !inCode
		case inCode:
			b.WriteString(strings.TrimRight("   "+line, " ") + "\n")
		case strings.HasPrefix(line, "<!--"), strings.HasPrefix(line, "|--"): // a comment, or the line below a table's header
		case strings.HasPrefix(line, "|"):
			table = append(table, cells(line))
		case strings.HasPrefix(line, "#"):
			marks, title, _ := strings.Cut(line, " ")
			writeHeading(&b, inline(title), len(marks), width)
		default:
			marker := listItem.FindString(line)
			format.Wrap(&b, inline(line[len(marker):]), marker, strings.Repeat(" ", len(marker)), width)
		}
	}
	return strings.TrimRight(b.String(), "\n") + "\n"
}

// writeHeading writes a heading, underlined according to its level.
func writeHeading(b *strings.Builder, title string, level, width int) {
	format.Wrap(b, title, "", "", width)
	underline := [...]string{"=", "-", "."}[min(level, 3)-1]
	b.WriteString(strings.Repeat(underline, min(width, utf8.RuneCountInString(title))) + "\n")
}

// inline removes the emphasis from text, and replaces each link with a pointer that a terminal user can
// follow.
func inline(text string) string {
	text = emphasis.ReplaceAllStringFunc(text, func(s string) string { return strings.Trim(s, "*") })
	return ReplaceLinks(text)
}

// ReplaceLinks replaces each link in Markdown text with a pointer that works without the guide's files,
// such as a command of "zorilla help".
func ReplaceLinks(text string) string {
	return link.ReplaceAllStringFunc(text, func(s string) string {
		m := link.FindStringSubmatch(s)
		label := m[1]
		target := m[2]
		topic, isPage := strings.CutSuffix(target, ".md")
		switch {
		case target == "":
			return `"` + label + `"`
		case path.Dir(target) != "." || !isPage:
			return label + " in the repository"
		case label == topic:
			return "`zorilla help " + topic + "`"
		}
		return label + " (`zorilla help " + topic + "`)"
	})
}

// cells splits a row of a table.
func cells(row string) []string {
	list := strings.Split(strings.Trim(row, "| "), " | ")
	for i, cell := range list {
		list[i] = inline(strings.TrimSpace(cell))
	}
	return list
}

// writeTable writes a table as a list, because its rows are usually too wide for a terminal. The first row
// has the names of the columns.
func writeTable(b *strings.Builder, rows [][]string, width int) {
	columns := rows[0]
	for _, row := range rows[1:] {
		format.Wrap(b, row[0], "   ", "   ", width)
		for i := 1; i < min(len(row), len(columns)); i++ {
			switch {
			case row[i] == "": // omit an empty cell
			case len(columns) == 2:
				format.Wrap(b, row[i], "      ", "      ", width)
			default:
				format.Wrap(b, columns[i]+": "+row[i], "      ", "        ", width)
			}
		}
	}
}
