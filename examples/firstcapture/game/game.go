// Package game solves First Capture Go on small boards.
//
// The players put stones on the board in turn. Who captures first wins. A stone that has no liberty
// and captures nothing is not allowed, and who has no move loses.
//
// The search is exhaustive, as in the paper: it visits the same positions however it is divided.
package game

import (
	"fmt"
	"strings"
)

// maxSide leaves an empty column between the rows in 64 bits.
const maxSide = 7

// Position has one bit for each point, and eight for each row.
type Position struct {
	board, mine, theirs uint64 // mine: of the player to move
}

// Value is what a search finds out.
type Value struct {
	Win       bool  // the player to move can force the first capture, or leave the other no move
	Positions int64 // that were visited, the first one and captures included
}

func (v Value) String() string {
	if v.Win {
		return fmt.Sprintf("x wins (%d positions)", v.Positions)
	}
	return fmt.Sprintf("x loses (%d positions)", v.Positions)
}

// Number returns the value as workers send it: the positions, negative for a loss.
func (v Value) Number() int64 {
	if v.Win {
		return v.Positions
	}
	return -v.Positions
}

// ValueOf is the inverse of [Value.Number].
func ValueOf(n int64) Value { return Value{n > 0, max(n, -n)} }

// Parse reads rows such as "x../.o./...". The player x is to move.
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
	if !breathes(p.mine, p.empty()) || !breathes(p.theirs, p.empty()) {
		return p, fmt.Errorf("board %q: a stone is captured already", text)
	}
	return p, nil
}

func (p Position) empty() uint64 { return p.board &^ (p.mine | p.theirs) }

func around(points uint64) uint64 { return points<<1 | points>>1 | points<<8 | points>>8 }

// breathes reports whether every group of stones has a liberty.
func breathes(stones, empty uint64) bool {
	for reached := empty; stones != 0; stones &^= reached {
		reached = around(reached) & stones
		if reached == 0 {
			return false
		}
	}
	return true
}

// Solve is the sequential solver.
func (p Position) Solve() Value { return p.Fold(-1, nil) }

// Split returns the positions after so many moves, in the order in which Fold asks for their values.
func (p Position) Split(depth int) (tasks []Position) {
	p.Fold(depth, func(task Position) Value {
		tasks = append(tasks, task)
		return Value{}
	})
	return tasks
}

// Fold searches so many moves deep, and asks for the values of the positions there.
func (p Position) Fold(depth int, valueOf func(Position) Value) Value {
	if depth == 0 {
		return valueOf(p)
	}
	v, empty := Value{Positions: 1}, p.empty()
	for moves := empty; moves != 0; moves &= moves - 1 {
		switch move := moves & -moves; {
		case !breathes(p.theirs, empty^move):
			v = Value{true, v.Positions + 1}
		case breathes(p.mine|move, empty^move):
			next := Position{p.board, p.theirs, p.mine | move}.Fold(depth-1, valueOf)
			v = Value{v.Win || !next.Win, v.Positions + next.Positions}
		}
	}
	return v
}
