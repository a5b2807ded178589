//go:build ec2

// Package sdk implements [iaas.Cloud] with Amazon's client library.
//
// Instances are started through fleets of type request, because only these persist at the provider and
// terminate their instances when they expire. RunInstances has no expiry. It is used only at endpoints
// without fleets, and never as a fallback when the quota of fleets is reached.
//
// Quotas are not read in advance, because that needs another service and permission, and other users of
// the account consume them too. The caller learns the quota from the first refusal.
//
// The library retries throttled calls, except for calls that start instances. Their caller must know
// whether an earlier try may have succeeded.
package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// maxPages is the maximum number of calls for one listing.
const maxPages = 100

// A Client accesses one account in one region.
type Client struct {
	at  ec2.Address
	cfg aws.Config
	api *api.Client

	cache   codeCache
	helpers *ec2.HelperLog
	created created

	id atomic.Pointer[string] // the account's ID; nil until it is known
}

// Open finds the user's credentials as Amazon's own tools do. If the profile needs a one-time code, Open
// prompts for it with ask, which may be nil. If helpers is not nil, it must collect this process's standard error.
func Open(ctx context.Context, u *url.URL, ask gat.Asker, helpers *ec2.HelperLog) (*Client, error) {
	at, err := ec2.Parse(u)
	if err = cmp.Or(err, at.CheckRegion()); err != nil {
		return nil, err
	}
	c := &Client{at: at, helpers: helpers}
	if c.cfg, err = c.logIn(ctx, ask); err != nil {
		return nil, err
	}
	c.api = api.NewFromConfig(c.cfg, func(o *api.Options) {
		if at.Endpoint != "" {
			o.BaseEndpoint = &at.Endpoint
		}
	})
	return c, nil
}

// account returns the ID of the account that owns the credentials. At Amazon this query needs no
// permission. Other endpoints have no such service, so the ID is taken from the owner of the default
// security group, which every account has.
func (c *Client) account(ctx context.Context) (id string, err error) {
	if known := c.id.Load(); known != nil {
		return *known, nil
	}
	if c.at.Endpoint == "" {
		out, err := sts.NewFromConfig(c.cfg).GetCallerIdentity(ctx, nil)
		if err != nil {
			return "", err
		}
		id = aws.ToString(out.Account)
	} else {
		out, err := c.api.DescribeSecurityGroups(ctx, &api.DescribeSecurityGroupsInput{Filters: []types.Filter{filter("group-name", "default")}})
		if err != nil {
			return "", err
		}
		for _, g := range out.SecurityGroups {
			id = max(id, aws.ToString(g.OwnerId)) // independent of the order of the groups
		}
	}
	c.id.Store(&id)
	return id, nil
}

// once is an option that disables retries for a call.
func once(o *api.Options) {
	o.Retryer = aws.NopRetryer{}
	o.RetryMaxAttempts = 0
}

// has reports whether the provider's code for an error contains one of the given strings.
func has(err error, codes ...string) bool {
	e, ok := errors.AsType[smithy.APIError](err)
	return ok && contains(e.ErrorCode(), codes...)
}

func contains(text string, codes ...string) bool {
	return slices.ContainsFunc(codes, func(w string) bool { return strings.Contains(text, w) })
}

func throttled(err error) bool { return has(err, "RequestLimitExceeded", "Throttl") }

// lacks reports whether an endpoint other than Amazon's does not know an action.
func (c *Client) lacks(err error) bool {
	return c.at.Endpoint != "" && has(err, "InvalidAction", "Unsupported", "NotImplemented", "InvalidRequest")
}

// rejected reports whether the failed call certainly had no effect at the provider.
func rejected(err error) bool {
	var r interface{ HTTPStatusCode() int }
	clientError := errors.As(err, &r) && r.HTTPStatusCode()/100 == 4
	if clientError && !has(err, "Idempotent") {
		return true
	}
	return throttled(err) || has(err, "Insufficient")
}

// failureOf returns the provider's description of a failed call, if err has one.
func failureOf(err error) (f ec2.Failure, ok bool) {
	if op, ok := errors.AsType[*smithy.OperationError](err); ok {
		f.Action = op.OperationName
	}
	e, ok := errors.AsType[smithy.APIError](err)
	if ok {
		f.Code = e.ErrorCode()
		f.Message = e.ErrorMessage()
	}
	return f, ok
}

// classify converts the error of an API call to a [gat.Error] with a class and, if possible, a hint.
func (c *Client) classify(err error) error {
	if failure := c.helperError(err); failure != nil {
		return failure
	}
	op, ok := errors.AsType[*smithy.OperationError](err)
	if !ok {
		return err
	}

	e := &gat.Error{Class: gat.Transient, Err: fmt.Errorf("%s: %w", op.OperationName, op.Err)}
	var r iaas.Refusal
	if f, ok := failureOf(err); ok {
		r = c.at.Refusal(f)
		e.Err = fmt.Errorf("%s: %s", op.OperationName, r.Text)
		e.Hint = r.Hint
	}
	if r.Cause == iaas.Permission && has(err, "Expired", "AuthFailure", "InvalidClientTokenId") {
		c.cache.remove()
	}

	dns, _ := errors.AsType[*net.DNSError](err)
	switch {
	case strings.Contains(err.Error(), "get credentials"):
		e.Class = gat.Denied
		e.Hint = "if the credentials have expired, run aws sso login"
	case r.Cause == iaas.Permission, r.Cause == iaas.Policy:
		e.Class = gat.Denied
	case has(err, "NotFound", "Malformed"):
		e.Class = gat.NotFound
	case dns != nil && dns.IsNotFound:
		e.Hint = fmt.Sprintf("check that %s is a region, and that this machine is online", c.at.Region)
	case rejected(err) && !throttled(err) && !has(err, "DependencyViolation", "InUse"):
		e.Class = gat.Permanent
	}
	return e
}

// refusal converts the error of a call that started no instance of an order to an [iaas.Refusal].
func (c *Client) refusal(err error, o iaas.Order) iaas.Refusal {
	f, ok := failureOf(err)
	if len(o.Types) > 0 {
		f.Type = o.Types[0]
	}
	r := c.at.Refusal(f)
	classified := c.classify(err)
	if !ok {
		failures := hint.Of(classified)
		r = iaas.Refusal{Cause: iaas.Unknown, Text: failures.Text(), Hint: strings.Join(failures.Hints(), "; ")}
	}

	if r.Cause == iaas.Unknown && gat.ClassOf(classified) == gat.Transient {
		r.Cause = iaas.Busy
	}
	return r
}

// A paginator is the library's iterator over a paged response.
type paginator[Page, Options any] interface {
	HasMorePages() bool
	NextPage(context.Context, ...func(*Options)) (*Page, error)
}

func pages[Page, Options any](ctx context.Context, p paginator[Page, Options], each func(*Page)) error {
	for range maxPages {
		page, err := p.NextPage(ctx)
		if err != nil {
			return err
		}
		each(page)
		if !p.HasMorePages() {
			return nil
		}
	}
	return fmt.Errorf("the provider's response has more than %d pages", maxPages)
}

var _ iaas.Cloud = (*Client)(nil)
