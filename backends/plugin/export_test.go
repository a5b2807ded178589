package plugin

import (
	"bytes"
	"encoding/json"
	"strconv"

	"github.com/zorilla-grid/zorilla/gat"
)

// Kill kills a login's plugin program.
func Kill(l gat.Login) { l.(interface{ kill() }).kill() }

func (l *login) kill() { l.process.Close() }

// The protocol's types, for the plugin in serve_test.go.
type (
	Request  = request
	Answer   = answer
	JobState = jobState
	Fault    = fault
)

// UnmarshalJSON is the inverse of MarshalJSON.
func (t *text) UnmarshalJSON(b []byte) error {
	var all []byte
	add := func(part []byte) error {
		var s string
		err := json.Unmarshal([]byte(`"`+string(part)+`"`), &s)
		all = append(all, s...)
		return err
	}
	b = b[1 : len(b)-1]
	from := 0
	for i := 0; i < len(b); i++ {
		if b[i] != '\\' {
			continue
		}
		if hex, ok := bytes.CutPrefix(b[i:], []byte(`\udc`)); ok {
			c, err := strconv.ParseUint(string(hex[:2]), 16, 8)
			if err != nil {
				return err
			}
			if err := add(b[from:i]); err != nil {
				return err
			}
			all = append(all, byte(c))
			from = i + 6
			i += 5
			continue
		}
		i++
	}
	err := add(b[from:])
	*t = text(all)
	return err
}
