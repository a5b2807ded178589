package literals

import (
	"debug/elf"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

var (
	// stdinName matches the ways in which the common languages name their standard input. R does so in a string. Julia's
	// readlines() reads it, but Python's method of that name reads any file.
	stdinName = lazyregexp.New(`\bsys\.stdin\b|\bprocess\.stdin\b|\bSTDIN\b|\$stdin\b|\bSystem\.in\b|\bos\.Stdin\b|[(, ]stdin\s*[).,:]|` +
		`\b(open|readFileSync)\(0\b|(^|[^\w.])(eachline|readlines)\(\)`)
	// filesOrStdin matches the ways to read the files among the arguments, or else standard input.
	filesOrStdin = lazyregexp.New(`\bfileinput\.input\(|\(\s*<>\s*\)|=\s*<>|\bARGF\b`)
	// readsLine matches the ways to read only a part of it.
	readsLine = lazyregexp.New(`(^|[^\w.])(input\(|readline\((stdin)?\))|(?i:stdin)(\.buffer)?\.(readline\(|read\(\w)|\$\w+\s*=\s*<STDIN>`)
	// notReading matches the uses of those names that read nothing.
	notReading = lazyregexp.New(`stdin\.(isatty|isTTY|fileno|close|encoding|reconfigure)|\bdef input\(|\bimport\b.*\bstdin\b`)
	// branch matches code that chooses between alternatives.
	branch = lazyregexp.New(`\b(if|elif|else|or|unless|except|case|default)\b|\|\||\?`)
)

// stdinWords has a part of each match of stdinName, filesOrStdin and readsLine. They are found much faster.
var stdinWords = []string{"stdin", "Stdin", "STDIN", "System.in", "open(0", "Sync(0", "input(", "<>", "ARGF", "eachline", "readline"}

func hasStdinWord(code string) bool {
	return slices.ContainsFunc(stdinWords, func(word string) bool { return strings.Contains(code, word) })
}

// stdinUseOfCode returns the use of standard input by a script that is not for a shell.
func stdinUseOfCode(text string, style commentStyle, hasArguments bool) StdinUse {
	code, texts := splitCode(text, style)
	return stdinUseOf(code, texts, hasArguments)
}

// stdinUseOf is [stdinUseOfCode] for the results of [splitCode].
func stdinUseOf(code string, texts []literal, hasArguments bool) (use StdinUse) {
	for _, t := range slices.Backward(texts) {
		isConnection := t.text == "stdin" && strings.HasSuffix(code[:t.at], "(") && !strings.HasSuffix(code[:t.at], "get(")
		if isConnection || t.text == "/dev/stdin" {
			code = code[:t.at] + "(stdin)" + code[t.at+len(`""`):]
			break
		}
	}

	if !hasStdinWord(code) {
		return IgnoresStdin
	}

	var blocks []string // the lines that have opened the current blocks
	for line := range strings.Lines(code) {
		if strings.TrimSpace(line) == "" {
			continue
		}
		for len(blocks) > 0 && indentOf(blocks[len(blocks)-1]) >= indentOf(line) {
			blocks = blocks[:len(blocks)-1]
		}
		blocks = append(blocks, line)

		if hasStdinWord(line) {
			use = max(use, stdinUseOfLine(blocks, hasArguments))
		}
	}
	return use
}

func indentOf(line string) int { return len(line) - len(strings.TrimLeft(line, " \t")) }

// stdinUseOfLine returns the use by the last of some nested lines.
func stdinUseOfLine(lines []string, hasArguments bool) StdinUse {
	line := notReading.ReplaceAllString(lines[len(lines)-1], "")
	isBranch := func(line string) bool { return branch.MatchString(line) && !strings.Contains(line, "__name__") }
	isConditional := slices.ContainsFunc(lines, isBranch)
	isInFunction := slices.ContainsFunc(lines, func(line string) bool {
		return strings.Contains(line, "def ") && !strings.Contains(line, "def main(")
	})

	// With arguments, a program that may read standard input usually reads them instead.
	switch {
	case readsLine.MatchString(line) && (isConditional || isInFunction):
		return MayReadStdin
	case readsLine.MatchString(line):
		return ReadsSomeStdin
	case filesOrStdin.MatchString(line) && hasArguments:
		return MayReadStdin
	case !filesOrStdin.MatchString(line) && !stdinName.MatchString(line):
		return IgnoresStdin
	case hasArguments && (isConditional || isInFunction):
		return MayReadStdin
	}
	return ReadsAllStdin
}

// importsStdin reports whether a compiled program uses standard input through the library of C or C++.
func importsStdin(file string) bool {
	f, err := elf.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()

	symbols, _ := f.DynamicSymbols() // a static program has none
	names := []string{"stdin", "getchar", "scanf", "__isoc99_scanf", "__isoc23_scanf", "_ZSt3cin", "_gfortran_st_read"}
	return slices.ContainsFunc(symbols, func(s elf.Symbol) bool { return slices.Contains(names, s.Name) })
}
