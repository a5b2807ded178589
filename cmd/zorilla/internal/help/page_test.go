package help_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/help"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

func TestPage(t *testing.T) {
	const page = "# Title\n\n" +
		"A *term*, a **warning about `code`**, and the globs `a/*` and `b/**`.\n\n" +
		"- See [files](files.md), [a section](mpi.md#mpi), [below](#table) and [examples/uv](../../../examples/uv).\n" +
		"10. An item.\n\n" +
		"```sh remote\n# a *comment* that is longer than the width of the page\n\n| not a table\n```\n\n" +
		"<!-- hidden -->\n## Table\n\n" +
		"| key | value |\n|---|---|\n| a | b |\n\n" +
		"| key | x | y |\n|---|---|---|\n| a |  | c |\n"
	golden.Check(t, "", help.Page(page, 40))
}
