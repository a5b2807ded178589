package command_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

func TestConvert(t *testing.T) {
	t.Parallel()
	convert := func(words []string) (converted []string) {
		for _, word := range words {
			if strings.HasPrefix(word, `d\`) {
				word = strings.ReplaceAll(word, `\`, "/")
			}
			if word != "-3" {
				converted = append(converted, word)
			}
		}
		return converted
	}

	for _, tt := range []struct{ words, want []string }{
		{[]string{"cat", `d\a b`}, []string{"cat", "d/a b"}},
		{[]string{`d\run d\*.fq "d\a b" 'd\c' >d\x$i.txt`}, []string{`d/run d/*.fq "d/a b" 'd/c' >d/x$i.txt`}},
		{[]string{`A=d\a; for f in d\b; do echo $(cat d\c) d\a"b" 'a\n' \;; done`}, []string{`A=d/a; for f in d/b; do echo $(cat d/c) d/a"b" 'a\n' \;; done`}},
		{[]string{`py -3 d\a && true`}, []string{`py d/a && true`}},
		{[]string{"time", "sh", "-c", `cat d\a`, `d\b`}, []string{"time", "sh", "-c", "cat d/a", "d/b"}},
		{[]string{`sh -c 'cat d\a' | wc`}, []string{`sh -c 'cat d/a' | wc`}},
		{[]string{`cat <<<d\a $'d\n'`}, nil},
	} {
		if tt.want == nil {
			tt.want = tt.words
		}
		if got := command.Convert(tt.words, false, convert); !slices.Equal(got, tt.want) {
			t.Errorf("%q: got %q, want %q", tt.words, got, tt.want)
		}
	}
}
