//go:build ec2

// Package sdk implements [iaas.Cloud] with Amazon's client library.
//
// Instances are started through fleets of type request, because only these persist at the provider and
// terminate their instances when they expire. RunInstances has no expiry. It is used only at endpoints
// without fleets, and never as a fallback when the quota of fleets is reached.
//
// Quotas are not read in advance, because that needs another service and permission, and other users of
// the account consume them too. The first refusal is reported, and is final for that market.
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
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	api "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// maxPages is the maximum number of calls for one listing.
const maxPages = 100

// A Client accesses one account in one region.
type Client struct {
	at  ec2.Address
	cfg aws.Config
	api *api.Client

	id atomic.Pointer[string] // the account's ID; nil until it is known
}

// Open finds the user's credentials as Amazon's own tools do.
func Open(ctx context.Context, u *url.URL) (*Client, error) {
	at, err := ec2.Parse(u)
	if err = cmp.Or(err, at.CheckRegion()); err != nil {
		return nil, err
	}
	c := &Client{at: at}
	c.cfg, err = config.LoadDefaultConfig(ctx, config.WithRegion(at.Region), config.WithSharedConfigProfile(at.Profile))
	if err == nil {
		_, err = c.cfg.Credentials.Retrieve(ctx)
	}
	if err != nil {
		return nil, &gat.Error{Class: gat.Denied, Hint: "run aws configure or aws sso login",
			Err: fmt.Errorf("no credentials in AWS_ACCESS_KEY_ID, in profile %q of %s and %s, or from a role of this machine: %w",
				cmp.Or(at.Profile, os.Getenv("AWS_PROFILE"), "default"), cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), "~/.aws/credentials"),
				cmp.Or(os.Getenv("AWS_CONFIG_FILE"), "~/.aws/config"), err)}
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
func once(o *api.Options) { o.Retryer, o.RetryMaxAttempts = aws.NopRetryer{}, 0 }

// has reports whether the provider's code for an error contains one of the given strings.
func has(err error, codes ...string) bool {
	e, ok := errors.AsType[smithy.APIError](err)
	return ok && contains(e.ErrorCode(), codes...)
}

func contains(text string, codes ...string) bool {
	return slices.ContainsFunc(codes, func(w string) bool { return strings.Contains(text, w) })
}

func throttled(err error) bool { return has(err, "RequestLimitExceeded", "Throttl") }
func denied(err error) bool    { return has(err, "UnauthorizedOperation", "AccessDenied") }

// lacks reports whether an endpoint other than Amazon's does not know an action.
func (c *Client) lacks(err error) bool {
	return c.at.Endpoint != "" && has(err, "InvalidAction", "Unsupported", "NotImplemented", "InvalidRequest")
}

// rejected reports whether the failed call certainly had no effect at the provider.
func rejected(err error) bool {
	var r interface{ HTTPStatusCode() int }
	return errors.As(err, &r) && r.HTTPStatusCode()/100 == 4 && !has(err, "Idempotent") || throttled(err) || has(err, "Insufficient")
}

// classify converts the error of an API call to a [gat.Error] with a class and, if possible, a hint.
func (c *Client) classify(err error) error {
	op, ok := errors.AsType[*smithy.OperationError](err)
	if !ok {
		return err
	}
	e := &gat.Error{Class: gat.Transient, Err: fmt.Errorf("%s: %w", op.OperationName, op.Err)}
	if apiErr, ok := errors.AsType[smithy.APIError](err); ok {
		text, _, _ := strings.Cut(apiErr.ErrorMessage(), " Encoded authorization")
		e.Err = fmt.Errorf("%s: %s: %.300s", op.OperationName, apiErr.ErrorCode(), text)
	}
	dns, _ := errors.AsType[*net.DNSError](err)
	switch {
	case denied(err):
		e.Class, e.Hint = gat.Denied, fmt.Sprintf(`add {"Effect": "Allow", "Action": "ec2:%s", "Resource": "*"} to your IAM policy; examples/cloud/policy.json lists all permissions that a run needs`, op.OperationName)
	case has(err, "Expired", "AuthFailure", "InvalidClientTokenId", "Signature", "OptInRequired"), strings.Contains(err.Error(), "get credentials"):
		e.Class, e.Hint = gat.Denied, "if the credentials are expired or wrong, run aws sso login; also check this machine's clock, and that the account has enabled the region"
	case has(err, "NotFound", "Malformed"):
		e.Class = gat.NotFound
	case dns != nil && dns.IsNotFound:
		e.Hint = fmt.Sprintf("check that %s is a region, and that this machine is online", c.at.Region)
	case rejected(err) && !throttled(err) && !has(err, "DependencyViolation", "InUse"):
		e.Class = gat.Permanent
	}
	return e
}

// refusal converts the error of a call that started no instance to an [iaas.Refusal].
func (c *Client) refusal(err error) iaas.Refusal {
	e, ok := errors.AsType[*gat.Error](c.classify(err))
	if !ok {
		text, hints := hint.Split(err.Error()) // a refusal has only one line
		if len(hints) > 0 {
			text += " (" + hints[0] + ")"
		}
		return iaas.Refusal{Cause: iaas.Final, Text: text}
	}
	r := refusalOf(e.Err.Error())
	switch {
	case throttled(err), has(err, "LaunchTemplate", "InvalidGroup") && e.Class == gat.NotFound: // just created, and not yet visible
		r = iaas.Refusal{Cause: iaas.Busy, Text: e.Err.Error()}
	case r.Cause == iaas.Final && e.Class == gat.Transient:
		r.Cause = iaas.Busy
	case e.Hint != "":
		r.Text += " (" + e.Hint + ")"
	}
	return r
}

// refusalOf classifies a provider's message from an error or from a fleet's history.
func refusalOf(text string) iaas.Refusal {
	switch {
	case contains(text, "LimitExceeded", "CountExceeded", "vCPU limit"):
		return iaas.Refusal{Cause: iaas.Quota, Text: "an account quota is reached (see Service Quotas in the provider's console): " + text}
	case contains(text, "Insufficient", "Unfulfillable", "Unsupported:", "launchSpecUnusable", "Blacklisted"):
		return iaas.Refusal{Cause: iaas.Capacity, Text: text}
	}
	return iaas.Refusal{Cause: iaas.Final, Text: text}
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
