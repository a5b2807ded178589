//go:build ec2

package sdk

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// Admit implements [iaas.Cloud].
func (c *Client) Admit(ctx context.Context, f iaas.Firewall) (iaas.Firewall, error) {
	if len(f.Allow) == 0 {
		const hint = "name the addresses that you log in from, for example --set allow=203.0.113.0/24"
		if c.at.Endpoint != "" {
			return f, &gat.Error{Class: gat.Invalid, Hint: hint, Err: errors.New("cannot find this machine's public address with a custom endpoint")}
		}
		own, err := ec2.OwnAddress(ctx, ec2.AddressService)
		if err != nil {
			return f, &gat.Error{Class: gat.Transient, Hint: hint, Err: fmt.Errorf("find this machine's public address: %w", err)}
		}
		f.Allow = []netip.Prefix{own}
	}
	err := c.admit(ctx, &f)
	if f.ID != "" && has(err, "InvalidGroup.NotFound") {
		f.Pending = true
		return f, nil
	}
	if has(err, "InvalidGroup", "InvalidPermission") { // the listing was out of date
		return f, &gat.Error{Class: gat.Transient, Err: err}
	}
	return f, c.classify(err)
}

func (c *Client) admit(ctx context.Context, f *iaas.Firewall) error {
	found, err := c.api.DescribeSecurityGroups(ctx, &api.DescribeSecurityGroupsInput{Filters: []types.Filter{filter("group-name", f.Name())}})
	if err != nil {
		return err
	}

	var rules []types.IpPermission
	if at := slices.IndexFunc(found.SecurityGroups, func(g types.SecurityGroup) bool { return aws.ToString(g.GroupName) == f.Name() }); at >= 0 {
		group := found.SecurityGroups[at]
		f.ID = aws.ToString(group.GroupId)
		rules = group.IpPermissions
	} else if id, ok := c.created.recent(f.Name()); ok {
		f.ID = id
	} else {
		made, err := c.api.CreateSecurityGroup(ctx, groupInput(*f))
		if err != nil {
			return err
		}
		f.ID = aws.ToString(made.GroupId)
		c.created.add(f.Name(), f.ID)
	}

	missing := make(map[string]bool)
	for _, p := range f.Allow {
		missing[p.String()] = true
	}

	var add, drop []types.IpPermission
	for _, rule := range rules {
		for _, r := range rule.IpRanges {
			if from := aws.ToString(r.CidrIp); aws.ToInt32(rule.FromPort) == sshPort {
				if !missing[from] {
					drop = append(drop, tcpFrom(from, sshPort))
				}
				delete(missing, from)
			}
		}
	}
	for from := range missing {
		add = append(add, tcpFrom(from, sshPort))
	}

	if !slices.ContainsFunc(rules, func(r types.IpPermission) bool { return len(r.UserIdGroupPairs) > 0 }) {
		add = append(add, types.IpPermission{IpProtocol: aws.String("-1"), UserIdGroupPairs: []types.UserIdGroupPair{{GroupId: &f.ID}}})
	}
	if port := int32(f.Port); port != 0 && !slices.ContainsFunc(rules, func(r types.IpPermission) bool { return aws.ToInt32(r.FromPort) == port }) {
		add = append(add, tcpFrom("0.0.0.0/0", port))
	}

	if len(add) > 0 {
		_, err = c.api.AuthorizeSecurityGroupIngress(ctx, &api.AuthorizeSecurityGroupIngressInput{GroupId: &f.ID, IpPermissions: add})
	}
	if len(drop) > 0 && err == nil {
		_, err = c.api.RevokeSecurityGroupIngress(ctx, &api.RevokeSecurityGroupIngressInput{GroupId: &f.ID, IpPermissions: drop})
	}
	return err
}

const sshPort = 22

func tcpFrom(addresses string, port int32) types.IpPermission {
	return types.IpPermission{IpProtocol: aws.String("tcp"), FromPort: &port, ToPort: &port, IpRanges: []types.IpRange{{CidrIp: &addresses}}}
}

func groupInput(f iaas.Firewall) *api.CreateSecurityGroupInput {
	return &api.CreateSecurityGroupInput{
		GroupName: aws.String(f.Name()), Description: aws.String("instances of one run of zorilla"), VpcId: &f.Network,
		TagSpecifications: tagged(f.Tags, f.Labels, types.ResourceTypeSecurityGroup),
	}
}
