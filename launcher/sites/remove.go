package sites

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A Removal describes a sites file after [Remove].
type Removal struct {
	Sites   int  // the number of remaining sites
	Deleted bool // the file was deleted, because it had no other text
}

// Remove removes a site from the sites file at path, and preserves the other text. The file must be valid TOML, but its
// sites may have errors. The error is a [*FileError] if the file cannot be read or has no such site.
func Remove(ctx context.Context, path, name string) (r Removal, err error) {
	if _, err := readFile(path); err != nil { // a missing directory cannot have a lock
		return r, err
	}
	file, err := lockFile(ctx, path)
	if err != nil {
		return r, err
	}
	defer file.unlock()

	data, err := readFile(path)
	if err != nil {
		return r, err
	}

	names, err := namesIn(path, data)
	if err != nil {
		return r, err
	}
	if !slices.Contains(names, name) {
		text := fmt.Sprintf("no site %q", name)
		if len(names) > 0 {
			text = hint.Add(text, suggest(name, "sites", names))
		}
		return r, &FileError{File: path, Text: text}
	}

	text := withoutSite(data, name)
	r.Sites = len(names) - 1
	if left, err := namesIn(path, []byte(text)); err != nil || len(left) != r.Sites {
		return r, &FileError{File: path, Site: name, Text: hint.Add("the entry is a part of an inline table", "remove it with an editor")}
	}

	if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() && text == "" {
		return Removal{Deleted: true}, os.Remove(path)
	}
	return r, file.replace(text)
}

// namesIn returns the sorted names of the sites in the text of a sites file.
func namesIn(path string, data []byte) ([]string, error) {
	tree, err := parseTOML(path, data)
	tables, _ := tree["site"].(map[string]any)
	return slices.Sorted(maps.Keys(tables)), err
}

// withoutSite returns valid TOML without the tables and keys of a site. Of the comments, it removes only those between
// the site's header and its last key, and those that [Entry.Append] has written after that key.
func withoutSite(data []byte, name string) string {
	text := string(data)
	for _, s := range slices.Backward(spansOf(data, name)) {
		before := text[:s.start]
		after := text[s.end:]
		for _, key := range suggestedKeys {
			after = strings.TrimLeft(strings.TrimPrefix(after, suggestion(key)), "\r\n")
		}

		// Keep the blank lines at only one side of the gap.
		head, gap := cutBlankLines(before)
		if gap == "" {
			_, gap = cutBlankLines(text[s.start:s.end])
		}
		if head == "" || after == "" {
			gap = ""
		}
		text = head + gap + after
	}
	return text
}

// cutBlankLines splits text before the blank lines at its end.
func cutBlankLines(text string) (head, blank string) {
	content := strings.TrimRight(text, " \t\r\n")
	if content == "" {
		return "", text
	}
	_, blank, _ = strings.Cut(text[len(content):], "\n")
	return strings.TrimSuffix(text, blank), blank
}

// A textSpan is a range of bytes that consists of whole lines.
type textSpan struct{ start, end int }

// spansOf returns the parts of valid TOML that define a site, in order. Each includes the blank lines after it.
func spansOf(data []byte, name string) (spans []textSpan) {
	isOfSite := func(path []string) bool { return len(path) > 1 && path[0] == "site" && path[1] == name }
	var table []string
	isOpen := false // the previous expression belongs to the site

	p := unstable.Parser{KeepComments: true}
	p.Reset(data)
	for p.NextExpression() {
		e := p.Expression()
		key, start := keyAndLineStart(&p, e)
		if isOpen {
			spans[len(spans)-1].end = start
		}

		switch e.Kind {
		case unstable.Table, unstable.ArrayTable:
			table = key
		case unstable.KeyValue:
			key = slices.Concat(table, key)
		}

		continues := isOpen || (e.Kind == unstable.KeyValue && isOfSite(table))
		isOpen = isOfSite(key)
		if isOpen && continues {
			spans[len(spans)-1].end = len(data)
		} else if isOpen {
			spans = append(spans, textSpan{start, len(data)})
		}
	}
	return spans
}

// keyAndLineStart returns the key of an expression, which is nil for a comment, and the offset of its first line.
func keyAndLineStart(p *unstable.Parser, e *unstable.Node) (key []string, start int) {
	raw := e.Raw
	if e.Kind != unstable.Comment {
		for it := e.Key(); it.Next(); {
			key = append(key, string(it.Node().Data))
			raw = it.Node().Raw
		}
	}
	return key, bytes.LastIndexByte(p.Data()[:raw.Offset], '\n') + 1
}
