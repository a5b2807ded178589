package game_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/examples/firstcapture/game"
)

// captured reports whether a group of the given colour has no liberty. The board has 3 by 3 points, in the
// format of Parse.
func captured(board []byte, colour byte) bool {
	var free func(at, seen int) bool
	free = func(at, seen int) bool {
		if at < 0 || at >= len(board) || seen&(1<<at) != 0 {
			return false
		}
		seen |= 1 << at
		return board[at] == '.' || (board[at] == colour && (free(at-1, seen) || free(at+1, seen) || free(at-4, seen) || free(at+4, seen)))
	}
	for at, c := range board {
		if c == colour && !free(at, 0) {
			return true
		}
	}
	return false
}

// referenceSolve is a solver that shares no code with the real one.
func referenceSolve(board []byte, me, other byte) game.Value {
	v := game.Value{Positions: 1}
	for at := range board {
		if board[at] != '.' {
			continue
		}
		if board[at] = me; captured(board, other) {
			v.Win = true
			v.Positions = v.Positions + 1
		} else if !captured(board, me) {
			next := referenceSolve(board, other, me)
			v.Win = v.Win || !next.Win
			v.Positions = v.Positions + next.Positions
		}
		board[at] = '.'
	}
	return v
}

func TestSolveMatchesReferenceOnSmallBoards(t *testing.T) {
	for n := range 19683 { // 3 to the 9th
		board := []byte(".../.../...")
		for i := range 9 {
			board[i+i/3] = ".xo"[n%3]
			n = n / 3
		}
		p, err := game.Parse(string(board))
		if (err != nil) != (captured(board, 'x') || captured(board, 'o')) {
			t.Fatalf("%s: %v", board, err)
		}
		if err != nil || strings.Count(string(board), ".") > 5 {
			continue
		}
		if want := referenceSolve(board, 'x', 'o'); p.Solve() != want || p.Fold(2, game.Position.Solve) != want {
			t.Fatalf("%s: Solve = %v, Fold = %v, want %v", board, p.Solve(), p.Fold(2, game.Position.Solve), want)
		}
	}
}

func TestParseRejectsInvalidBoards(t *testing.T) {
	for _, text := range []string{"", "../.", ".?.", "........", "./././././././."} {
		if _, err := game.Parse(text); err == nil {
			t.Errorf("Parse(%q) succeeded, want an error", text)
		}
	}
}
