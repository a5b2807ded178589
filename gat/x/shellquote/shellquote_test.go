package shellquote_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

func ExampleJoinReadable() {
	fmt.Println(shellquote.JoinReadable([]string{"zorilla", "a b", "it's", "", "*"}))
	// Output: zorilla 'a b' 'it'\''s' '' '*'
}

func TestShellReadsWordsBack(t *testing.T) {
	sh, err := exec.LookPath("sh")
	if err != nil {
		t.Skip(err)
	}
	args := []string{"", "''", "$HOME", "{a,b}", "größe"}
	for c := rune(1); c < 128; c++ {
		args = append(args, string(c), "a"+string(c)+"b")
	}
	want := strings.Join(args, "\x00") + "\x00"
	for _, words := range []string{shellquote.Join(args), shellquote.JoinReadable(args)} {
		got, err := exec.CommandContext(t.Context(), sh, "-c", `printf '%s\000' `+words).Output()
		if err != nil || string(got) != want {
			t.Errorf("sh read %q as %q, %v; want %q", words, got, err, want)
		}
	}
}
