package plugin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// cloud is the login of a program that can start instances. Each method of [iaas.Cloud] sends a request
// with its argument under "with", and reads the answer's "result".
type cloud struct{ *login }

func callCloud[Result any](ctx context.Context, c cloud, op gat.Op, with any) (r Result, err error) {
	raw, err := json.Marshal(with)
	if err != nil {
		return r, err
	}
	a, err := c.call(ctx, op, request{Do: string(op), With: raw}, c.timeout)
	if err == nil {
		err = decode(a.Result, &r)
	}
	return r, err
}

func (c cloud) Describe(ctx context.Context, q iaas.Query) (iaas.Catalogue, error) {
	cat, err := callCloud[iaas.Catalogue](ctx, c, gat.OpDescribe, q)
	cat.Warnings = printableLines(cat.Warnings)
	cat.Unverified = printableLines(cat.Unverified)
	return cat, err
}

func (c cloud) Admit(ctx context.Context, f iaas.Firewall) (iaas.Firewall, error) {
	return callCloud[iaas.Firewall](ctx, c, "admit", f)
}

func (c cloud) Launch(ctx context.Context, o iaas.Order) (iaas.Answer, error) {
	a, err := callCloud[iaas.Answer](ctx, c, "launch", o)
	makePrintable(&a.Refusal)
	return a, errors.Join(err, checkResources(a.Created))
}

func (c cloud) Explain(ctx context.Context, fleet string) (iaas.Progress, error) {
	p, err := callCloud[iaas.Progress](ctx, c, "explain", fleet)
	makePrintable(&p.Refusal)
	return p, err
}

func (c cloud) Diagnose(ctx context.Context, instance string) (iaas.Diagnosis, error) {
	d, err := callCloud[iaas.Diagnosis](ctx, c, "diagnose", instance)
	return iaas.Diagnosis{Console: printableLines(d.Console), Network: printableLines(d.Network), Command: printable(d.Command)}, err
}

func makePrintable(r *iaas.Refusal) {
	r.Text = printable(r.Text)
	r.Hint = printable(r.Hint)
}

// printableLines makes messages safe to display. Each may have hints.
func printableLines(messages []string) []string {
	for i, message := range messages {
		text, hints := hint.Split(message)
		messages[i] = hint.Add(printable(text), printable(strings.Join(hints, "; ")))
	}
	return messages
}

func (c cloud) List(ctx context.Context, f iaas.Filter) (iaas.Listing, error) {
	l, err := callCloud[iaas.Listing](ctx, c, "list", f)
	if err == nil && l.Now.IsZero() {
		err = fmt.Errorf("%s did not report the provider's time", c.name)
	}
	l.Account = shell.Printable(l.Account)
	return l, errors.Join(err, checkResources(l.Resources))
}

func (c cloud) Remove(ctx context.Context, resources []iaas.Resource) error {
	_, err := callCloud[bool](ctx, c, "destroy", resources)
	return err
}

// resourceID matches identifiers that are safe as names of hosts and files.
var resourceID = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`)

// checkResources rejects unsafe IDs and makes tags printable, because other users of the account can write
// them.
func checkResources(resources []iaas.Resource) error {
	for i := range resources {
		t := &resources[i]
		if !resourceID.MatchString(t.ID) {
			return fmt.Errorf("invalid resource ID %q", truncate(t.ID))
		}
		for _, text := range []*string{&t.Run, &t.Site, &t.Owner, &t.Type} {
			*text = shell.Printable(*text)
		}
		t.Firewalls = printableLines(t.Firewalls)
		makePrintable(&t.Ended)
	}
	return nil
}

// ServeCloud implements the plugin's side of the protocol for a cloud. It returns at the end of in.
// The function open logs in. Until it returns, it may prompt the user with its last argument.
func ServeCloud(ctx context.Context, in io.Reader, out io.Writer, open func(context.Context, *url.URL, gat.Asker) (iaas.Cloud, error)) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var writing sync.Mutex
	write := func(v any) {
		writing.Lock()
		defer writing.Unlock()
		json.NewEncoder(out).Encode(v) //nolint:errcheck // if the client is gone, the input ends too
	}
	write(greeting{Version: version, Can: []string{canHosts}})

	lines := bufio.NewReader(in)
	read := func() (q request, err error) {
		line, err := readLine(lines)
		if err != nil {
			return q, err
		}
		err = json.Unmarshal(line, &q)
		return q, err
	}

	var c iaas.Cloud
	for {
		q, err := read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		if c != nil {
			wg.Go(func() { write(serveCloud(ctx, c, q)) })
			continue
		}

		u, err := url.Parse(q.URL)
		if err == nil {
			c, err = open(ctx, u, func(_ context.Context, _, question string, secret bool) (string, error) {
				write(answer{ID: q.ID, Ask: question, Secret: secret})
				reply, err := read()
				return reply.Answer, err
			})
		}
		write(answer{ID: q.ID, Error: faultOf(err)})
	}
}

func serveCloud(ctx context.Context, c iaas.Cloud, q request) answer {
	switch q.Do {
	case "describe":
		return serveCall(ctx, q, c.Describe)
	case "admit":
		return serveCall(ctx, q, c.Admit)
	case "launch":
		return serveCall(ctx, q, c.Launch)
	case "explain":
		return serveCall(ctx, q, c.Explain)
	case "diagnose":
		return serveCall(ctx, q, c.Diagnose)
	case "list":
		return serveCall(ctx, q, c.List)
	case "destroy":
		return serveCall(ctx, q, func(ctx context.Context, resources []iaas.Resource) (bool, error) {
			return true, c.Remove(ctx, resources)
		})
	}
	return answer{ID: q.ID, Error: faultOf(fmt.Errorf("a cloud plugin does not support the request %q", q.Do))}
}

func serveCall[With, Result any](ctx context.Context, q request, call func(context.Context, With) (Result, error)) answer {
	ctx, cancel := context.WithTimeout(ctx, defaultAnswerTimeout*9/10) // fail before the client's timeout ends the login
	defer cancel()
	var with With
	var result Result
	a := answer{ID: q.ID}
	err := json.Unmarshal(q.With, &with)
	if err == nil {
		result, err = call(ctx, with)
	}
	if err == nil {
		a.Result, err = json.Marshal(result)
	}
	a.Error = faultOf(err)
	return a
}

func faultOf(err error) *fault {
	if e, ok := errors.AsType[*gat.Error](err); ok {
		return &fault{Class: e.Class.String(), Text: e.Err.Error(), Hint: e.Hint}
	}
	if err != nil {
		failures := hint.Of(err)
		return &fault{Text: failures.Text(), Hint: strings.Join(failures.Hints(), "; ")}
	}
	return nil
}

var _ iaas.Cloud = cloud{}
