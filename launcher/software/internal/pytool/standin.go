package pytool

import (
	_ "embed"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

//go:embed standin.sh
var standIn string

// StandIn returns a shell script that replaces the tool in a worker. The script supports "run", and skips
// "install". It passes other subcommands to the host's own tool. The argument is the project's manifest.
func (t *Tool) StandIn(manifest []byte) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "#!/bin/sh\ntool=%s runs_files=%t\nrun_script() {\n\tcase $1 in\n", t.Name, t.runsFiles)
	scripts := t.scriptsOf(manifest)
	for _, name := range slices.Sorted(maps.Keys(scripts)) {
		action := `echo "zorilla: workers cannot run the script $1 of $tool" >&2; exit 127`
		if line := scripts[name]; line != "" {
			action = fmt.Sprintf(`shift; exec sh -fc %s sh "$@"`, shellquote.Readable(line+` "$@"`))
		}
		fmt.Fprintf(&b, "\t%s) %s ;;\n", shellquote.Readable(name), action)
	}
	b.WriteString("\tesac\n}\n\n" + standIn)
	return []byte(b.String())
}

// scriptsOf returns the command line of each script in a manifest. The line is empty if the script needs the
// tool itself: it has options, hooks, placeholders or shell syntax, or it may call another script.
func (t *Tool) scriptsOf(manifest []byte) map[string]string {
	table := tableOf(manifest, t.scripts)
	scripts := make(map[string]string)
	for name, value := range table {
		line, _ := value.(string)
		hasHooks := table["pre_"+name] != nil || table["post_"+name] != nil
		if t.Name == "hatch" || hasHooks || needsTool(line) {
			line = ""
		}
		scripts[name] = line
	}
	return scripts
}

var quoted = lazyregexp.New(`"[^"]*"|'[^']*'`)

// needsTool reports whether a shell would interpret a script's command line differently than the tool, which
// only splits it into words and replaces placeholders.
func needsTool(line string) bool {
	return strings.ContainsAny(line, "{$`") || strings.ContainsAny(quoted.ReplaceAllString(line, ""), "|&;<>()#\n")
}

// tableOf returns the table with a dotted key in a TOML file, or nil.
func tableOf(file []byte, key string) (table map[string]any) {
	_ = toml.Unmarshal(file, &table) // the tool reports an invalid manifest
	for name := range strings.SplitSeq(key, ".") {
		table, _ = table[name].(map[string]any)
	}
	return table
}

// Unsupported returns the part of a call of "run" that [Tool.StandIn] cannot reproduce, such as
// "the flag --venv". It returns "" if there is none.
func (c *Call) Unsupported(manifest []byte) string {
	t := c.Tool
	scripts := t.scriptsOf(manifest)
	if c.Unknown != "" {
		return "the flag " + c.Unknown
	}
	if len(c.Args) > 0 {
		line, isScript := scripts[c.Args[0]]
		isHatchSyntax := t.Name == "hatch" && strings.ContainsAny(c.Args[0], ":+")
		if (isScript && line == "") || isHatchSyntax {
			return "the script or environment " + c.Args[0]
		}
	}

	for _, name := range []string{"_", "pre_run", "post_run", "pre_script", "post_script"} {
		if _, ok := scripts[name]; ok && t.Name == "pdm" {
			return "the setting " + t.scripts + "." + name
		}
	}

	const variables = "tool.hatch.envs.default.env-vars"
	if t.Name == "hatch" && tableOf(manifest, variables) != nil {
		return "the setting " + variables
	}
	return ""
}
