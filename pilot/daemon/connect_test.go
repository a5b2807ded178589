//go:build linux

package daemon

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// A report of an unresponsive hub must not end a connection that was opened after it.
func TestStaleReportOfUnresponsiveHub(t *testing.T) {
	w := newWorld(t)
	id, err := w.authority.Identity(wire.RolePilot, "elsewhere")
	if err != nil {
		t.Fatal(err)
	}
	ep, err := transport.New(transport.Config{Identity: id})
	if err != nil {
		t.Fatal(err)
	}
	defer ep.Close()
	var log strings.Builder
	d := &daemon{
		system:       system.Real{},
		boot:         new(boot.Record),
		log:          slog.New(slog.NewTextHandler(&log, nil)),
		ep:           ep,
		hubs:         hubList{initial: []string{"unix:" + w.socket}},
		unresponsive: make(chan struct{}, 1),
	}
	d.unresponsive <- struct{}{}

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	var wg sync.WaitGroup
	wg.Go(func() { d.maintainConnection(ctx) })
	poll := time.NewTicker(5 * time.Millisecond)
	defer poll.Stop()
	for len(d.unresponsive) > 0 && ctx.Err() == nil {
		<-poll.C
	}
	cancel()
	wg.Wait()
	if len(d.unresponsive) > 0 {
		t.Fatal("the pilot did not connect")
	}
	if log.Len() > 0 {
		t.Errorf("the pilot logged %s", &log)
	}
}
