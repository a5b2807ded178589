//go:build ec2

package sdk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"
	"github.com/aws/aws-sdk-go-v2/service/pricing"
	pricingtypes "github.com/aws/aws-sdk-go-v2/service/pricing/types"

	"github.com/zorilla-grid/zorilla/backends/ec2"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

const (
	debianAccount = "136693071363"
	gpuImage      = "Base OSS Nvidia Driver GPU AMI (Ubuntu 24.04) ????????" // the name ends with a date
	pricesTimeout = 30 * time.Second
)

func filter(name string, values ...string) types.Filter {
	return types.Filter{Name: &name, Values: values}
}

// Describe implements [iaas.Cloud].
func (c *Client) Describe(ctx context.Context, q iaas.Query) (iaas.Catalogue, error) {
	cat := iaas.Catalogue{Fees: c.at.Fees(), Traits: ec2.Traits(), Images: make(map[string]iaas.Image)}
	for _, step := range []func(context.Context, iaas.Query, *iaas.Catalogue) error{c.subnets, c.groups, c.routes, c.images, c.types, c.fleets, c.rights} {
		if err := step(ctx, q, &cat); err != nil {
			return cat, c.classify(err)
		}
	}
	return cat, nil
}

func (c *Client) fleets(ctx context.Context, _ iaas.Query, cat *iaas.Catalogue) error {
	_, err := c.api.DescribeFleets(ctx, &api.DescribeFleetsInput{MaxResults: aws.Int32(5)})
	cat.Fleets = err == nil
	if c.lacks(err) {
		return nil
	}
	return err
}

// subnets chooses one subnet in each zone. It rejects subnets where the region's prices do not apply.
func (c *Client) subnets(ctx context.Context, q iaas.Query, cat *iaas.Catalogue) error {
	in := &api.DescribeSubnetsInput{SubnetIds: q.Subnets}
	if len(q.Subnets) == 0 {
		in.Filters = []types.Filter{filter("default-for-az", "true")}
	}
	out, err := c.api.DescribeSubnets(ctx, in)
	if err != nil {
		return err
	}

	zones := make(map[string]bool)
	for _, s := range out.Subnets {
		id := aws.ToString(s.SubnetId)
		zone := aws.ToString(s.AvailabilityZone)
		network := aws.ToString(s.VpcId)
		block, err := netip.ParsePrefix(aws.ToString(s.CidrBlock))
		otherNetwork := network != cmp.Or(cat.Network, network)
		localZone := c.at.Endpoint == "" && len(zone) != len(c.at.Region)+1
		unsuitable := zones[zone] || otherNetwork || localZone
		if err != nil || unsuitable {
			if len(q.Subnets) > 0 {
				return hint.Errorf(fmt.Errorf("cannot use the subnet %s in %s", id, zone), "choose IPv4 subnets of one network, each in a different zone, and none in a Local Zone, which has other prices")
			}
			continue
		}

		zones[zone] = true
		cat.Network = network
		cat.Subnets = append(cat.Subnets, id)
		cat.Inner = append(cat.Inner, block)
	}

	if len(cat.Subnets) == 0 {
		return hint.Errorf(fmt.Errorf("the account has no default network in %s", c.at.Region), "choose a subnet with internet access: --set subnet=subnet-ID")
	}

	networks, err := c.api.DescribeVpcs(ctx, &api.DescribeVpcsInput{VpcIds: []string{cat.Network}})
	if err == nil && slices.ContainsFunc(networks.Vpcs, func(v types.Vpc) bool { return cmp.Or(v.InstanceTenancy, types.TenancyDefault) != types.TenancyDefault }) {
		return hint.Errorf(fmt.Errorf("the network %s uses dedicated hardware, whose fee the spending cap would not cover", cat.Network), "choose another subnet: --set subnet=subnet-ID")
	}
	return err
}

// groups checks the existing security groups that the user has named.
func (c *Client) groups(ctx context.Context, q iaas.Query, cat *iaas.Catalogue) error {
	if len(q.Rules.Firewalls) == 0 {
		return nil
	}

	out, err := c.api.DescribeSecurityGroups(ctx, &api.DescribeSecurityGroupsInput{GroupIds: q.Rules.Firewalls})
	if err != nil {
		return err
	}

	ssh := false
	members := false
	for _, g := range out.SecurityGroups {
		if network := aws.ToString(g.VpcId); network != cat.Network {
			err := fmt.Errorf("the security group %s is in the network %s, but the subnets are in %s", aws.ToString(g.GroupId), network, cat.Network)
			return hint.Errorf(err, "choose a subnet of the group's network: --set subnet=subnet-ID")
		}
		ssh = ssh || len(sshSources(g)) > 0
		members = members || slices.ContainsFunc(g.IpPermissions, func(rule types.IpPermission) bool {
			return aws.ToString(rule.IpProtocol) == "-1" || aws.ToInt32(rule.ToPort) == math.MaxUint16
		})
	}

	group := q.Rules.Firewalls[0]
	command := fmt.Sprintf("aws ec2 authorize-security-group-ingress --region %s --group-id %s", c.at.Region, group)
	if !ssh {
		cat.Warnings = append(cat.Warnings, hint.Add("the security group admits no SSH logins", "run "+command+" --protocol tcp --port 22 --cidr ADDRESS/32"))
	}
	if !members {
		cat.Warnings = append(cat.Warnings, hint.Add("the security group does not admit connections between instances, so only one instance will work",
			"run "+command+" --protocol all --source-group "+group))
	}
	return nil
}

// routes checks that instances in the subnets can be reached. Only a NAT gateway certainly rules that out,
// because other gateways may lead to a firewall that forwards connections.
func (c *Client) routes(ctx context.Context, q iaas.Query, cat *iaas.Catalogue) error {
	tables, err := c.routeTables(ctx, cat.Network)
	if err != nil || c.at.Endpoint != "" {
		return nil //nolint:nilerr // a run needs no permission to read routes
	}

	const advice = "choose a public subnet with --set subnet=subnet-ID, or log in through a jump host with --set jump=HOST"
	for _, subnet := range cat.Subnets {
		gateway := tables.defaultRoute(subnet)
		text := describeRoute(subnet, gateway)
		switch {
		case q.Rules.Private && (gateway == "" || strings.HasPrefix(gateway, "igw-")):
			text = fmt.Sprintf("private instances in the subnet %s cannot reach the internet, so their image must include nftables", subnet)
			cat.Warnings = append(cat.Warnings, hint.Add(text, "choose a subnet with a NAT gateway, or an image such as Ubuntu's with --set image=ami-ID"))
		case q.Rules.Private, strings.HasPrefix(gateway, "igw-"):
			continue
		case strings.HasPrefix(gateway, "nat-"):
			return hint.Errorf(errors.New(text), advice)
		default:
			cat.Warnings = append(cat.Warnings, hint.Add(text+", so its instances may be unreachable", advice))
		}
		break
	}
	return nil
}

// images finds the user's image, or the newest default image for each architecture. That is Debian 13, or
// Amazon's Deep Learning Base image for GPUs.
func (c *Client) images(ctx context.Context, q iaas.Query, cat *iaas.Catalogue) error {
	in := &api.DescribeImagesInput{ImageIds: []string{q.Image}}
	name := q.Image
	available := filter("state", "available")
	switch {
	case q.Image != "": // the request above asks for the user's image
	case q.GPU:
		name = "with GPU drivers"
		in = &api.DescribeImagesInput{Owners: []string{"amazon"}, Filters: []types.Filter{filter("name", "Deep Learning "+gpuImage, "Deep Learning ARM64 "+gpuImage), available}}
	default:
		name = "of Debian 13"
		in = &api.DescribeImagesInput{Owners: []string{debianAccount}, Filters: []types.Filter{filter("name", "debian-13-a??64-2*"), available}}
	}

	out, err := c.api.DescribeImages(ctx, in)
	if err != nil {
		return err
	}

	err = hint.Errorf(fmt.Errorf("%s has no image %s", c.at.Region, name), "choose a Linux image with cloud-init: --set image=ami-ID")
	for _, i := range out.Images {
		image := iaas.Image{ID: aws.ToString(i.ImageId), Name: aws.ToString(i.Name), Root: aws.ToString(i.RootDeviceName)}
		for _, m := range i.BlockDeviceMappings {
			switch device := aws.ToString(m.DeviceName); {
			case m.Ebs == nil: // the device is not an EBS volume
			case device == image.Root:
				image.GiB = int(aws.ToInt32(m.Ebs.VolumeSize))
			default:
				image.Other = append(image.Other, device)
			}
		}

		arch := ec2.Arch(string(i.Architecture))
		mayHaveFee := len(i.ProductCodes) > 0 || strings.EqualFold(string(i.Platform), "windows") || cmp.Or(aws.ToString(i.UsageOperation), "RunInstances") != "RunInstances"
		switch {
		case mayHaveFee:
			err = hint.Errorf(fmt.Errorf("the image %s may have a fee of its own, which the spending cap would not cover", image.ID), "choose a free Linux image that is not from the Marketplace: --set image=ami-ID")
		case arch == "":
			err = fmt.Errorf("the image %s is for %s, but pilots run only on x86_64 and arm64", image.ID, i.Architecture)
		case image.Name >= cat.Images[arch].Name:
			cat.Images[arch] = image
		}
	}

	if len(cat.Images) > 0 {
		return nil
	}
	return err
}

// types finds the types that the user has named, or all with a price.
func (c *Client) types(ctx context.Context, q iaas.Query, cat *iaas.Catalogue) error {
	known, fresh := c.at.Prices()
	if !fresh && !q.Priced && c.at.Endpoint == "" {
		if list, err := c.Prices(ctx); err == nil { // on failure the built-in table is used, and cat.Source reports that
			known.Source = ec2.ListSource + time.Now().Format(time.DateOnly)
			known.Types = list
			c.at.Cache(list) //nolint:errcheck // without the cache, the next run downloads the list again
		}
	}
	cat.Source = known.Source

	if len(q.Types) == 0 {
		cat.Types = known.Types
		return nil
	}

	in := new(api.DescribeInstanceTypesInput)
	for _, name := range q.Types {
		in.InstanceTypes = append(in.InstanceTypes, types.InstanceType(name))
	}
	out, err := c.api.DescribeInstanceTypes(ctx, in)
	if c.lacks(err) {
		return nil // the site's settings must describe the types
	}
	if err != nil {
		return err
	}

	for _, i := range out.InstanceTypes {
		if i.VCpuInfo == nil || i.MemoryInfo == nil {
			continue
		}
		t := iaas.Type{Name: string(i.InstanceType), Cores: int(aws.ToInt32(i.VCpuInfo.DefaultVCpus)), Memory: aws.ToInt64(i.MemoryInfo.SizeInMiB) << 20}
		x86 := &types.ProcessorInfo{SupportedArchitectures: []types.ArchitectureType{types.ArchitectureTypeX8664}} // some endpoints report no processor
		for _, arch := range cmp.Or(i.ProcessorInfo, x86).SupportedArchitectures {
			t.Arch = cmp.Or(t.Arch, ec2.Arch(string(arch)))
		}
		for _, gpu := range cmp.Or(i.GpuInfo, new(types.GpuInfo)).Gpus {
			t.GPUs += int(aws.ToInt32(gpu.Count))
		}
		if at := slices.IndexFunc(known.Types, func(k iaas.Type) bool { return k.Name == t.Name }); at >= 0 {
			t.Price = known.Types[at].Price
		}
		cat.Types = append(cat.Types, t)
	}

	return nil
}

// Prices downloads Amazon's on-demand Linux prices for the region, sorted by type name. If a type has two
// prices, it returns the higher.
func (c *Client) Prices(ctx context.Context) (list []iaas.Type, err error) {
	ctx, cancel := context.WithTimeout(ctx, pricesTimeout)
	defer cancel()

	in := &pricing.GetProductsInput{ServiceCode: aws.String("AmazonEC2")}
	for field, value := range map[string]string{"regionCode": c.at.Region, "operation": "RunInstances", "tenancy": "Shared", "capacitystatus": "Used"} {
		in.Filters = append(in.Filters, pricingtypes.Filter{Type: pricingtypes.FilterTypeTermMatch, Field: &field, Value: &value})
	}

	client := pricing.NewFromConfig(c.cfg, func(o *pricing.Options) { o.Region = "us-east-1" })
	err = pages(ctx, pricing.NewGetProductsPaginator(client, in), func(p *pricing.GetProductsOutput) {
		for _, text := range p.PriceList {
			if t, ok := ec2.ReadProduct(text); ok {
				t.Special = ec2.Special(t.Name)
				list = append(list, t)
			}
		}
	})
	if err == nil && len(list) == 0 {
		err = errors.New("Amazon's price list is empty")
	}
	return ec2.HighestPrices(list), err
}

// rights checks the account's permissions by making a run's calls with DryRun. A call that fails for another
// reason than a denial is listed as unverified, because the resources that it names do not exist. Other
// endpoints are not checked, since some ignore DryRun.
func (c *Client) rights(ctx context.Context, q iaas.Query, cat *iaas.Catalogue) error {
	if !q.Rights {
		return nil
	}

	if c.at.Endpoint != "" || q.Sample.Type == "" {
		cat.Unverified = []string{"all permissions to create and remove resources"}
		return nil
	}

	const none = "-00000000000000000"
	dry := aws.Bool(true)
	group := aws.String("sg" + none)
	o := iaas.Order{
		Tags:    iaas.Tags{Run: "check", Expires: time.Now().Add(time.Minute)},
		Count:   1,
		Types:   []string{q.Sample.Type},
		Image:   cat.Images[q.Sample.Arch],
		GiB:     q.Sample.GiB,
		Subnets: cat.Subnets,
		Rules:   q.Rules,
	}

	var first error
	try := func(_ any, err error) {
		f, answered := failureOf(err)
		switch cause := c.at.Refusal(f).Cause; {
		case err == nil, has(err, "DryRunOperation"): // the account has the permission
		case answered && cause.Permanent() && cause != iaas.Unknown:
			first = cmp.Or(first, err)
		default:
			cat.Unverified = append(cat.Unverified, "ec2:"+f.Action)
		}
	}

	if len(q.Rules.Firewalls) == 0 {
		firewall := groupInput(iaas.Firewall{Tags: o.Tags, Network: cat.Network, Labels: q.Rules.Labels})
		firewall.DryRun = dry
		try(c.api.CreateSecurityGroup(ctx, firewall, once))
		try(c.api.AuthorizeSecurityGroupIngress(ctx, &api.AuthorizeSecurityGroupIngressInput{DryRun: dry, GroupId: group}, once))
		try(c.api.DeleteSecurityGroup(ctx, &api.DeleteSecurityGroupInput{DryRun: dry, GroupId: group}, once))
	}

	template := templateInput(o)
	fleet := fleetInput(o)
	run := runInput(o)
	template.DryRun = dry
	fleet.DryRun = dry
	run.DryRun = dry
	try(c.api.CreateLaunchTemplate(ctx, template, once))
	try(c.api.CreateFleet(ctx, fleet, once))
	try(c.api.RunInstances(ctx, run, once))

	try(c.api.TerminateInstances(ctx, &api.TerminateInstancesInput{DryRun: dry, InstanceIds: []string{"i" + none}}, once))
	try(c.api.DeleteFleets(ctx, &api.DeleteFleetsInput{DryRun: dry, TerminateInstances: dry, FleetIds: []string{"fleet-00000000-0000-0000-0000-000000000000"}}, once))
	try(c.api.DeleteLaunchTemplate(ctx, &api.DeleteLaunchTemplateInput{DryRun: dry, LaunchTemplateId: aws.String("lt" + none)}, once))

	cat.Unverified = append(cat.Unverified, "the service-linked role AWSServiceRoleForEC2Fleet", "the vCPU quota", "the account's plan and verification", "the use of the disks' encryption key")
	return first
}
