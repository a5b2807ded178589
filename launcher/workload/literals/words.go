package literals

import (
	"slices"
	"strings"
	"unicode"
)

// The words that show the purpose of a key or an option.
var (
	dataWords  = strings.Fields("in input inputs data dataset datasets")
	inputWords = strings.Fields(`train training test val valid validation eval weights pretrained resume load config corpus vocab
		infile indir datadir datafile datapath`)
	pathWords = strings.Fields(`path paths dir dirs directory folder root file files filename filenames
		infile indir datadir datafile datapath`)
	// neutralWords may accompany the others, as in resume_from_checkpoint.
	neutralWords = strings.Fields("from checkpoint ckpt model name or raw csv json image images label labels")
	outputWords  = strings.Fields(`o out output outputs outdir outfile dest destination save export log logs logging result results
		exclude ignore skip`)
)

// namesInput reports whether a key certainly names an input. It must have a word that says so, and no word of unknown
// meaning, as test_predictions has. The section may be "".
func namesInput(section, key string) bool {
	words := wordsOf(key)
	isKnown := func(word string) bool {
		return hasAny([]string{word}, slices.Concat(dataWords, inputWords, pathWords, neutralWords))
	}
	isOfData := hasAny(wordsOf(section), dataWords) && hasAny(words, pathWords)
	isInput := hasAny(words, dataWords) || hasAny(words, inputWords) || isOfData
	return isInput && !hasAny(wordsOf(section), outputWords) && !slices.ContainsFunc(words, func(word string) bool { return !isKnown(word) })
}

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
