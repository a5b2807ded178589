//go:build ec2

package sdk

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// maxConsoleLines is the number of lines of an instance's console that Diagnose returns.
const maxConsoleLines = 400

// Explain implements [iaas.Cloud]. A fleet reports its errors only in its history.
func (c *Client) Explain(ctx context.Context, fleet string) (p iaas.Progress, err error) {
	fleets, err := c.api.DescribeFleets(ctx, &api.DescribeFleetsInput{FleetIds: []string{fleet}})
	if err != nil {
		return p, c.classify(err)
	}

	instanceType := ""
	started := 0
	hasError := false
	for _, f := range fleets.Fleets {
		started = int(aws.ToFloat64(f.FulfilledCapacity))
		hasError = f.ActivityStatus == types.FleetActivityStatusError
		if len(f.LaunchTemplateConfigs) > 0 && len(f.LaunchTemplateConfigs[0].Overrides) > 0 {
			instanceType = string(f.LaunchTemplateConfigs[0].Overrides[0].InstanceType)
		}
	}

	out, err := c.api.DescribeFleetHistory(ctx, &api.DescribeFleetHistoryInput{FleetId: &fleet, StartTime: aws.Time(time.Now().Add(-24 * time.Hour))})
	if err != nil {
		return p, c.classify(err)
	}
	slices.SortStableFunc(out.HistoryRecords, func(a, b types.HistoryRecordEntry) int {
		return aws.ToTime(a.Timestamp).Compare(aws.ToTime(b.Timestamp))
	})

	var history []ec2.Failure
	for _, record := range out.HistoryRecords {
		e := cmp.Or(record.EventInformation, new(types.EventInformation))
		f := ec2.Failure{Code: aws.ToString(e.EventSubType), Message: aws.ToString(e.EventDescription), Type: instanceType}
		unusable := f.Code == "launchSpecUnusable" || f.Code == "launchSpecTemporarilyBlacklisted"
		if contains(string(record.EventType), "error") || unusable {
			history = append(history, f)
		}
	}

	p = c.at.FleetProgress(history, hasError)
	p.Started = started
	return p, nil
}

// Diagnose implements [iaas.Cloud]. It ignores the errors of its calls, because the account may lack the
// permissions for them.
func (c *Client) Diagnose(ctx context.Context, instance string) (iaas.Diagnosis, error) {
	d := iaas.Diagnosis{
		Console: c.console(ctx, instance),
		Command: fmt.Sprintf("aws ec2 get-console-output --region %s --instance-id %s --output text", c.at.Region, instance),
	}

	out, err := c.api.DescribeInstances(ctx, &api.DescribeInstancesInput{InstanceIds: []string{instance}})
	if err != nil || len(out.Reservations) == 0 || len(out.Reservations[0].Instances) == 0 {
		return d, nil //nolint:nilerr // see above
	}

	i := out.Reservations[0].Instances[0]
	if ids := groupsOf(i); len(ids) > 0 {
		if groups, err := c.api.DescribeSecurityGroups(ctx, &api.DescribeSecurityGroupsInput{GroupIds: ids}); err == nil {
			for _, g := range groups.SecurityGroups {
				from := cmp.Or(strings.Join(sshSources(g), ", "), "no address")
				d.Network = append(d.Network, fmt.Sprintf("security group %s admits SSH from %s", aws.ToString(g.GroupId), from))
			}
		}
	}

	subnet := aws.ToString(i.SubnetId)
	if tables, err := c.routeTables(ctx, aws.ToString(i.VpcId)); err == nil && subnet != "" {
		d.Network = append(d.Network, describeRoute(subnet, tables.defaultRoute(subnet)))
	}
	return d, nil
}

// console returns the last lines of an instance's console. Amazon has the newest output only while the
// instance runs, and stores a copy a little after each change of state.
func (c *Client) console(ctx context.Context, instance string) (lines []string) {
	for _, latest := range []bool{true, false} {
		out, err := c.api.GetConsoleOutput(ctx, &api.GetConsoleOutputInput{InstanceId: &instance, Latest: &latest})
		if err != nil {
			continue
		}
		text, _ := base64.StdEncoding.DecodeString(aws.ToString(out.Output))
		lines = strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' })
		if len(lines) > 0 {
			break
		}
	}
	return lines[max(0, len(lines)-maxConsoleLines):]
}

func groupsOf(i types.Instance) (ids []string) {
	for _, g := range i.SecurityGroups {
		ids = append(ids, aws.ToString(g.GroupId))
	}
	return ids
}

// sshSources returns the networks, groups and prefix lists from which a security group admits SSH.
func sshSources(g types.SecurityGroup) (sources []string) {
	for _, rule := range g.IpPermissions {
		protocol := aws.ToString(rule.IpProtocol)
		missesSSH := protocol != "tcp" || aws.ToInt32(rule.FromPort) > sshPort || aws.ToInt32(rule.ToPort) < sshPort
		if protocol != "-1" && missesSSH {
			continue
		}
		for _, r := range rule.IpRanges {
			sources = append(sources, aws.ToString(r.CidrIp))
		}
		for _, p := range rule.PrefixListIds {
			sources = append(sources, aws.ToString(p.PrefixListId))
		}
		for _, pair := range rule.UserIdGroupPairs {
			if other := aws.ToString(pair.GroupId); other != aws.ToString(g.GroupId) {
				sources = append(sources, other)
			}
		}
	}
	return sources
}

// routeTables are the route tables of one network.
type routeTables []types.RouteTable

func (c *Client) routeTables(ctx context.Context, network string) (routeTables, error) {
	out, err := c.api.DescribeRouteTables(ctx, &api.DescribeRouteTablesInput{Filters: []types.Filter{filter("vpc-id", network)}})
	if err != nil {
		return nil, err
	}
	return out.RouteTables, nil
}

// defaultRoute returns the ID of the gateway to which a subnet sends packets for the internet, or "" if it
// has none. A subnet without a table of its own uses the network's main table.
func (tables routeTables) defaultRoute(subnet string) string {
	var routes []types.Route
	for _, t := range tables {
		for _, a := range t.Associations {
			if aws.ToString(a.SubnetId) == subnet || (aws.ToBool(a.Main) && routes == nil) {
				routes = t.Routes
			}
		}
	}
	for _, r := range routes {
		if aws.ToString(r.DestinationCidrBlock) == "0.0.0.0/0" && r.State != types.RouteStateBlackhole {
			return cmp.Or(aws.ToString(r.GatewayId), aws.ToString(r.NatGatewayId), aws.ToString(r.TransitGatewayId), aws.ToString(r.NetworkInterfaceId), "another gateway")
		}
	}
	return ""
}

func describeRoute(subnet, gateway string) string {
	switch {
	case gateway == "":
		return fmt.Sprintf("the subnet %s has no route to the internet", subnet)
	case strings.HasPrefix(gateway, "igw-"):
		return fmt.Sprintf("the subnet %s has a route to the internet gateway %s", subnet, gateway)
	}
	return fmt.Sprintf("the subnet %s is private: its route to the internet leads through %s", subnet, gateway)
}
