package tasks

import "slices"

// Keys returns the keys that have their own columns: those of the JSON objects that the tasks printed, and then the
// extracted ones. The keys are ordered by the first task that has them, so the order does not depend on when the tasks
// ended. Keys also reports whether it omitted any, because of [MaxKeys] or [MaxKeyLength].
func (t *Table) Keys() (keys []string, omitted bool) {
	scan := t.scanKeys()
	return scan.names(), scan.omitted
}

// A keyScan holds the keys of the JSON objects in the first rows of a table.
type keyScan struct {
	rows               int
	printed, extracted []string
	omitted            bool
}

// scanKeys returns the keys of all rows.
func (t *Table) scanKeys() keyScan {
	if !t.hasObjects {
		return keyScan{}
	}

	scan := t.scanned
	printed := positionsOf(scan.printed, 0)
	extracted := positionsOf(scan.extracted, 0)
	for i := scan.rows; i < t.sweep.Count(); i++ {
		if t.State(i) != Dropped {
			row := t.Row(i)
			scan.add(&scan.printed, printed, row.Result)
			scan.add(&scan.extracted, extracted, row.Extracted)
		}
		scan.rows = i + 1
		if i == t.scanned.rows && t.State(i) != Waiting && t.rows.spill.readErr == nil {
			t.scanned = scan
		}
	}

	if room := MaxKeys - len(scan.printed); len(scan.extracted) > room {
		scan.extracted = scan.extracted[:room]
		scan.omitted = true
	}
	return scan
}

// add appends the new keys of an object to one of the lists of s. Seen has the keys of that list.
func (s *keyScan) add(list *[]string, seen positions, object string) {
	for _, f := range Fields(object) {
		switch _, isSeen := seen[f.Key]; {
		case isSeen: // the key has its column
		case len(*list) == MaxKeys || len(f.Key) > MaxKeyLength:
			s.omitted = true
		default:
			seen[f.Key] = len(*list)
			*list = append(*list, f.Key)
		}
	}
}

// names returns a distinct name for each key.
func (s *keyScan) names() []string {
	names := slices.Clone(s.printed)
	for _, key := range s.extracted {
		names = append(names, ExtractedName(key, names))
	}
	return names
}

// positions maps keys to their places in a list.
type positions map[string]int

// positionsOf returns the positions of keys, which start at first.
func positionsOf(keys []string, first int) positions {
	p := make(positions, len(keys))
	for i, key := range keys {
		p[key] = first + i
	}
	return p
}

// fill stores the values of an object in the cells of their keys.
func (p positions) fill(cells []string, object string) {
	for _, f := range Fields(object) {
		if at, ok := p[f.Key]; ok {
			cells[at] = f.Value
		}
	}
}
