package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// eventLine encodes a membership event as the JSON line that a worker's program reads.
func eventLine(seq int, e *wire.MembershipEvent) []byte {
	member := ""
	if e.Kind != wire.MembershipClosed {
		member = fmt.Sprintf("%d.%d", e.Member.Rank, e.Member.Attempt)
	}
	return jsonLine(struct {
		Seq    int    `json:"seq"`
		Event  string `json:"event"`
		Member string `json:"member,omitempty"`
		Site   string `json:"site,omitempty"`
		Host   string `json:"host,omitempty"`
		Name   string `json:"name,omitempty"`
		Data   string `json:"data,omitempty"`
	}{seq, e.Kind.String(), member, e.Site, e.Host, e.Name, e.Data})
}

func jsonLine(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // cannot happen: v has only strings and numbers
	}
	return append(b, '\n')
}

// parseRequest parses the body of a request, which may be empty. The returned event has been validated for
// sending to the job's primary.
func parseRequest(kind wire.MembershipKind, body []byte) (wire.MembershipEvent, error) {
	var in struct {
		Name, Data, Member string
		To                 []string
		Closed             bool
	}

	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	err := d.Decode(&in)

	e := wire.MembershipEvent{Kind: kind, Name: in.Name, Data: in.Data, Closed: in.Closed}
	needsName := kind == wire.MemberElected || kind == wire.MemberSignal
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return e, fmt.Errorf("invalid request body: %w", err)
	case len(in.Name) > wire.MaxMembershipName || (in.Name == "" && needsName):
		return e, fmt.Errorf(`the field "name" has %d bytes: want 1 to %d`, len(in.Name), wire.MaxMembershipName)
	case len(in.Data) > wire.MaxMembershipData:
		return e, fmt.Errorf(`the field "data" has %d bytes, but the limit is %d`, len(in.Data), wire.MaxMembershipData)
	case len(in.To) > wire.MaxMembershipRecipients:
		return e, fmt.Errorf(`the field "to" has %d members, but the limit is %d; an empty list means all members`, len(in.To), wire.MaxMembershipRecipients)
	case kind == wire.MemberMaybeDead:
		in.To = []string{in.Member}
	case in.Member != "":
		return e, errors.New(`only maybe-dead takes the field "member"; a signal takes the list "to"`)
	}

	for _, name := range in.To {
		before, after, _ := strings.Cut(name, ".")
		rank, err1 := strconv.ParseUint(before, 10, 32)
		attempt, err2 := strconv.ParseUint(after, 10, 32)
		if err1 != nil || err2 != nil {
			return e, fmt.Errorf("invalid member %.40q: want RANK.ATTEMPT, as in events", name)
		}
		e.To = append(e.To, wire.Attempt{Rank: uint32(rank), Attempt: uint32(attempt)})
	}
	return e, e.Validate()
}
