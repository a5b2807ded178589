// Package game solves First Capture Go on small boards.
//
// The players take turns to place a stone, and the first player to capture a stone wins. A move is illegal
// if the new stone has no liberty and captures nothing. A player who has no legal move loses.
//
// The search is exhaustive, as in the paper. It therefore visits the same positions however the work is
// divided.
package game

import (
	"fmt"
	"strings"
)

// maxSide is the largest width and height of a board. It leaves an unused bit between the rows of a 64-bit
// set.
const maxSide = 7

// Position is the state of a game. It stores sets of points with one bit for each point and eight bits for
// each row.
type Position struct {
	board, mine, theirs uint64 // mine is the stones of the player to move
}

// Value is the result of searching a position.
type Value struct {
	Win       bool  // the player to move can force the first capture, or leave the opponent without a move
	Positions int64 // the number of positions visited, including the initial one and those after a capture
}

func (v Value) String() string {
	if v.Win {
		return fmt.Sprintf("x wins (%d positions)", v.Positions)
	}
	return fmt.Sprintf("x loses (%d positions)", v.Positions)
}

// Number encodes the value as workers send it: the number of positions, negated for a loss.
func (v Value) Number() int64 {
	if v.Win {
		return v.Positions
	}
	return -v.Positions
}

// ValueOf is the inverse of [Value.Number].
func ValueOf(n int64) Value { return Value{n > 0, max(n, -n)} }

// Parse parses a board whose rows are separated by slashes, such as "x../.o./...". The player x is to
// move. It returns an error if the board is not a rectangle of at most 7 by 7 points, or if a stone has no
// liberty.
func Parse(text string) (p Position, err error) {
	rows := strings.Split(text, "/")
	for y, row := range rows {
		if y == maxSide || row == "" || len(row) > maxSide || len(row) != len(rows[0]) || strings.Trim(row, "xo.") != "" {
			return p, fmt.Errorf("board %q: want up to %d rows of equal length, such as x../.o./..x", text, maxSide)
		}
		for x, c := range row {
			point := uint64(1) << (8*y + x)
			p.board |= point
			switch c {
			case 'x':
				p.mine |= point
			case 'o':
				p.theirs |= point
			}
		}
	}
	if !hasLiberties(p.mine, p.empty()) || !hasLiberties(p.theirs, p.empty()) {
		return p, fmt.Errorf("board %q: a stone is already captured", text)
	}
	return p, nil
}

func (p Position) empty() uint64 { return p.board &^ (p.mine | p.theirs) }

func around(points uint64) uint64 { return points<<1 | points>>1 | points<<8 | points>>8 }

// hasLiberties reports whether every group of stones has a liberty.
func hasLiberties(stones, empty uint64) bool {
	for reached := empty; stones != 0; stones &^= reached {
		reached = around(reached) & stones
		if reached == 0 {
			return false
		}
	}
	return true
}

// Solve searches the whole game tree of p on the calling goroutine.
func (p Position) Solve() Value { return p.Fold(-1, nil) }

// Split returns the positions after depth moves, in the order in which [Position.Fold] requests their
// values.
func (p Position) Split(depth int) (tasks []Position) {
	p.Fold(depth, func(task Position) Value {
		tasks = append(tasks, task)
		return Value{}
	})
	return tasks
}

// Fold searches depth moves ahead, calls valueOf for each position at that depth, and combines the values.
// With a negative depth it searches to the end of the game and never calls valueOf.
func (p Position) Fold(depth int, valueOf func(Position) Value) Value {
	if depth == 0 {
		return valueOf(p)
	}
	v := Value{Positions: 1}
	empty := p.empty()
	for moves := empty; moves != 0; moves &= moves - 1 {
		switch move := moves & -moves; {
		case !hasLiberties(p.theirs, empty^move):
			v = Value{true, v.Positions + 1}
		case hasLiberties(p.mine|move, empty^move):
			next := Position{p.board, p.theirs, p.mine | move}.Fold(depth-1, valueOf)
			v = Value{v.Win || !next.Win, v.Positions + next.Positions}
		}
	}
	return v
}
