package staging_test

import (
	"context"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

func TestHostileFetchStream(t *testing.T) {
	t.Parallel()
	store := openStore(t, 0)
	hostile.Refuses(t, func(m wire.Message) error {
		return store.Fetch(t.Context(), staging.Request{
			Set:     staging.Name{Root: wire.Digest{9}},
			Holders: []wire.NodeID{{1}},
			Open:    func(context.Context, wire.NodeID) (staging.Stream, error) { return hostile.NewConn(m), nil },
		})
	})
	hostile.Refuses(t, func(m wire.Message) error {
		return staging.Serve(t.Context(), hostile.NewConn(m), new(staging.Library).Lookup)
	}, wire.KindWant)
}
