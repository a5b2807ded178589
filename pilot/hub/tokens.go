package hub

import (
	"log/slog"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// tokens keeps the tokens with which pilots may join at this hub equal to the launcher's list. Only the
// agent's loop may use it.
type tokens struct {
	site   string
	log    *slog.Logger
	signer *ca.Signer
	now    func() time.Time // returns the current time on the certificate authority's clock
	names  []string         // names of the current tokens
}

// replace makes list the current tokens. A token that is already current keeps its remaining joins.
func (ts *tokens) replace(list []wire.Token) {
	for _, name := range ts.names {
		if !slices.ContainsFunc(list, func(t wire.Token) bool { return t.Name == name }) {
			ts.signer.Revoke(name)
		}
	}

	var names []string
	for _, t := range list {
		names = append(names, t.Name)
		if slices.Contains(ts.names, t.Name) {
			continue
		}

		err := ts.signer.AddToken(ca.Token{
			Name:    t.Name,
			Secret:  t.Secret,
			Role:    t.Role,
			Site:    ts.site,
			Joins:   int(t.Joins),
			Expires: ts.now().Add(t.TTL),
		})
		if err != nil {
			ts.log.Warn("cannot add a join token", "token", t.Name, "error", err)
		}
	}
	ts.names = names
}
