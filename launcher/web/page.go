package web

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
)

//go:embed assets
var assets embed.FS

// concatenate returns the contents of the assets that match a pattern, in the order of their names.
func concatenate(pattern string) (all []byte) {
	names, _ := fs.Glob(assets, "assets/"+pattern) // the patterns are valid
	for _, name := range names {
		data, _ := assets.ReadFile(name) // embedded files can always be read
		// A checkout on Windows may have other line ends, which a browser would change before it checks the hash.
		all = append(all, bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))...)
	}
	return all
}

const pageFormat = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="%s">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="referrer" content="no-referrer">
<title>Zorilla</title>
<link rel="icon" href="data:image/svg+xml;base64,%s">
<style>%s</style>
</head>
<body>
<noscript>This page needs JavaScript.</noscript>
<div id="app"></div>
<script type="application/json" id="snapshot">%s</script>
<script type="module">%s</script>
</body>
</html>
`

// page returns the HTML of the page and its content security policy. Snapshot is the JSON of a [view.Snapshot]
// with "<" escaped, or nil for the live page.
func page(snapshot []byte) (html []byte, policy string) {
	style := concatenate("*.css")
	script := append(concatenate("*.js"), "start();\n"...)
	hash := func(data []byte) string {
		sum := sha256.Sum256(data)
		return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
	}
	policy = "default-src 'none'; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'" +
		"; script-src " + hash(script) + "; style-src " + hash(style) + "; img-src data:"
	if snapshot == nil {
		policy += " 'self'; connect-src 'self'"
	}
	icon := base64.StdEncoding.EncodeToString(concatenate("icon.svg"))
	return fmt.Appendf(nil, pageFormat, policy, icon, style, snapshot, script), policy
}

const (
	// MaxReport is the size in bytes that a report stays below.
	MaxReport = 2_000_000
	// ReportRows is the largest number of tasks that a report lists.
	ReportRows = 5000
)

// Encode returns a view as one line of JSON, with "<" escaped, and without the logins and queries of URLs.
func Encode(v any) ([]byte, error) {
	data, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return append(record.PublicJSON(data), '\n'), nil
}

// Report returns an HTML page with all views of a run. It needs no server and no network. The charts and the
// counts cover all tasks. The table lists as many tasks as fit in [MaxReport] bytes.
func Report(ctx context.Context, run *view.Run) ([]byte, error) {
	for rows := ReportRows; ; {
		snapshot, err := Encode(run.Snapshot(ctx, rows))
		if err != nil {
			return nil, err
		}
		html, _ := page(snapshot)
		if len(html) < MaxReport {
			return html, nil
		}
		if rows == 0 {
			return nil, fmt.Errorf("the summary of the run needs %d bytes, which is too much for a report", len(html))
		}
		rows = int(float64(rows) * 0.8 * MaxReport / float64(len(html)))
	}
}
