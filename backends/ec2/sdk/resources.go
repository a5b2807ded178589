//go:build ec2

package sdk

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	api "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/smithy-go"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// The keys of the tags on a run's resources.
const (
	tagRun     = "zorilla-run"
	tagSite    = "zorilla-site"
	tagOwner   = "zorilla-owner"
	tagOrder   = "zorilla-order"
	tagExpires = "zorilla-expires"
)

// tagged returns the tags for new resources of the given kinds. The user's labels may replace only the name.
func tagged(t iaas.Tags, labels map[string]string, kinds ...types.ResourceType) (list []types.TagSpecification) {
	values := map[string]string{"Name": t.Name()}
	maps.Copy(values, labels)
	maps.Copy(values, map[string]string{
		tagRun: t.Run, tagSite: t.Site, tagOwner: t.Owner, tagOrder: strconv.Itoa(t.Order), tagExpires: t.Expires.UTC().Format(time.RFC3339),
	})
	var tags []types.Tag
	for _, key := range slices.Sorted(maps.Keys(values)) {
		tags = append(tags, types.Tag{Key: &key, Value: aws.String(values[key])})
	}
	for _, kind := range kinds {
		list = append(list, types.TagSpecification{ResourceType: kind, Tags: tags})
	}
	return list
}

func resourceOf(kind iaas.Kind, id *string, state string, tags []types.Tag) iaas.Resource {
	values := make(map[string]string)
	for _, tag := range tags {
		values[aws.ToString(tag.Key)] = aws.ToString(tag.Value)
	}
	t := iaas.Resource{Kind: kind, ID: aws.ToString(id), Tags: iaas.Tags{Run: values[tagRun], Site: values[tagSite], Owner: values[tagOwner]}}
	t.Order, _ = strconv.Atoi(values[tagOrder])
	t.Expires, _ = time.Parse(time.RFC3339, values[tagExpires])
	switch state {
	case "stopping", "stopped":
		t.State = iaas.Stopped
	case "shutting-down":
		t.State = iaas.Ending
	case "terminated", "deleting", "deleted", "deleted_terminating", "deleted_running", "failed":
		t.State = iaas.Gone
	}
	return t
}

// List implements [iaas.Cloud]. Public addresses are not listed, because they are not reserved and are
// released with their instances.
func (c *Client) List(ctx context.Context, f iaas.Filter) (l iaas.Listing, err error) {
	ours := []types.Filter{filter("tag-key", tagRun)}
	if f.Run != "" {
		ours = []types.Filter{filter("tag:"+tagRun, f.Run)}
	}
	add := func(t iaas.Resource) { // listed resources may be deleted, so recheck the provider's filter
		inRun := f.Run == "" || (t.Run == f.Run && t.Site == f.Site)
		if t.Run != "" && inRun {
			l.Resources = append(l.Resources, t)
		}
	}

	err = pages(ctx, api.NewDescribeInstancesPaginator(c.api, &api.DescribeInstancesInput{Filters: ours}), func(p *api.DescribeInstancesOutput) {
		l.Now, _ = middleware.GetServerTime(p.ResultMetadata)
		for _, r := range p.Reservations {
			for _, i := range r.Instances {
				t := resourceOf(iaas.KindInstance, i.InstanceId, string(cmp.Or(i.State, new(types.InstanceState)).Name), i.Tags)
				t.Type = string(i.InstanceType)
				t.Firewalls = groupsOf(i)
				if why := i.StateReason; t.State != iaas.Alive && why != nil && aws.ToString(why.Message) != "" {
					t.Ended = c.at.Refusal(ec2.Failure{Code: aws.ToString(why.Code), Message: aws.ToString(why.Message), Type: t.Type})
				}
				t.Public, _ = netip.ParseAddr(aws.ToString(i.PublicIpAddress))
				t.Private, _ = netip.ParseAddr(aws.ToString(i.PrivateIpAddress))
				add(t)
			}
		}
	})

	if err == nil {
		l.Account, err = c.account(ctx)
	}
	if err != nil || !f.All {
		return l, c.classify(err)
	}

	errs := []error{
		pages(ctx, api.NewDescribeFleetsPaginator(c.api, &api.DescribeFleetsInput{Filters: []types.Filter{filter("type", "request")}}), func(p *api.DescribeFleetsOutput) {
			for _, f := range p.Fleets {
				add(resourceOf(iaas.KindFleet, f.FleetId, string(f.FleetState), f.Tags))
			}
		}),
		pages(ctx, api.NewDescribeLaunchTemplatesPaginator(c.api, &api.DescribeLaunchTemplatesInput{Filters: ours}), func(p *api.DescribeLaunchTemplatesOutput) {
			for _, t := range p.LaunchTemplates {
				add(resourceOf(iaas.KindTemplate, t.LaunchTemplateId, "", t.Tags))
			}
		}),
		pages(ctx, api.NewDescribeVolumesPaginator(c.api, &api.DescribeVolumesInput{Filters: ours}), func(p *api.DescribeVolumesOutput) {
			for _, v := range p.Volumes {
				add(resourceOf(iaas.KindDisk, v.VolumeId, string(v.State), v.Tags))
			}
		}),
		pages(ctx, api.NewDescribeSecurityGroupsPaginator(c.api, &api.DescribeSecurityGroupsInput{Filters: ours}), func(p *api.DescribeSecurityGroupsOutput) {
			for _, g := range p.SecurityGroups {
				add(resourceOf(iaas.KindFirewall, g.GroupId, "", g.Tags))
			}
		}),
	}

	return l, c.classify(cmp.Or(slices.DeleteFunc(errs, c.lacks)...))
}

// Remove implements [iaas.Cloud].
func (c *Client) Remove(ctx context.Context, resources []iaas.Resource) error {
	if len(resources) > 1 && resources[0].Kind == iaas.KindInstance {
		in := new(api.TerminateInstancesInput)
		for _, t := range resources {
			in.InstanceIds = append(in.InstanceIds, t.ID)
		}
		// A single unknown or protected instance fails the whole call.
		if _, err := c.api.TerminateInstances(ctx, in); !has(err, "NotFound", "NotPermitted") {
			return c.classify(err)
		}
	}
	var failed, unknown error
	for _, t := range resources {
		if err := c.remove(ctx, t); has(err, "NotFound") {
			unknown = err
		} else {
			failed = cmp.Or(failed, err)
		}
	}
	return c.classify(cmp.Or(failed, unknown))
}

func (c *Client) remove(ctx context.Context, t iaas.Resource) (err error) {
	c.created.forget(t.ID)

	switch t.Kind {
	case iaas.KindFleet:
		out, err := c.api.DeleteFleets(ctx, &api.DeleteFleetsInput{FleetIds: []string{t.ID}, TerminateInstances: aws.Bool(true)})
		if err != nil || len(out.UnsuccessfulFleetDeletions) == 0 {
			return err
		}
		e := cmp.Or(out.UnsuccessfulFleetDeletions[0].Error, new(types.DeleteFleetError))
		if e.Code == types.DeleteFleetErrorCodeFleetIdDoesNotExist {
			e.Code = "NotFound"
		}
		return &smithy.OperationError{OperationName: "DeleteFleets", Err: &smithy.GenericAPIError{Code: string(e.Code), Message: aws.ToString(e.Message)}}
	case iaas.KindInstance:
		_, err = c.api.TerminateInstances(ctx, &api.TerminateInstancesInput{InstanceIds: []string{t.ID}})
	case iaas.KindTemplate:
		_, err = c.api.DeleteLaunchTemplate(ctx, &api.DeleteLaunchTemplateInput{LaunchTemplateId: &t.ID})
	case iaas.KindDisk:
		_, err = c.api.DeleteVolume(ctx, &api.DeleteVolumeInput{VolumeId: &t.ID})
	case iaas.KindFirewall:
		_, err = c.api.DeleteSecurityGroup(ctx, &api.DeleteSecurityGroupInput{GroupId: &t.ID})
	default:
		err = fmt.Errorf("unknown kind of resource %q", t.Kind)
	}
	return err
}
