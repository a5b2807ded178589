package literals

import (
	"slices"
	"strings"
	"unicode"
)

// The words that show the purpose of a variable, a key or an option.
var (
	pathWords = strings.Fields(`path paths dir dirs directory folder root file files filename filenames fname filepath dirname datadir
		datapath data dataset input inputs src config checkpoint ckpt weights`)
	outputWords = strings.Fields(`o out output outputs outdir outfile outpath dest dst destination save savedir export log logs logdir
		logfile logging tmp temp tmpdir exclude ignore`)
	inputWords = strings.Fields("in input inputs load read resume from pretrained")
)

// wordsOf splits a name such as read_csv, readFileSync or --out-dir into its words, in lower case.
func wordsOf(name string) []string {
	var spaced strings.Builder
	previous := ' '
	for _, r := range name {
		startsWord := unicode.IsUpper(r) && unicode.IsLower(previous)
		if startsWord || !unicode.IsLetter(r) {
			spaced.WriteByte(' ')
		}
		if unicode.IsLetter(r) {
			spaced.WriteRune(unicode.ToLower(r))
		}
		previous = r
	}
	return strings.Fields(spaced.String())
}

func hasAny(words, list []string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return slices.Contains(list, word) })
}

// tableOf returns a map from each word in the keys of lists to the value of its key.
func tableOf[T any](lists map[string]T) map[string]T {
	table := make(map[string]T)
	for names, v := range lists {
		for name := range strings.FieldsSeq(names) {
			table[name] = v
		}
	}
	return table
}
