//go:build vmclients

package ec2

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/quorate/quorate/fencing"
)

const (
	searchPageSize = 200
	maxSearchPages = 250
)

// FindVMs implements [fencing.VMFinder] for the instances of one region. A name matches the tag Name
// or the private host name. The function lists all instances, because the filters of EC2 are
// case-sensitive and cannot express alternatives between fields.
func (d *Device) FindVMs(ctx context.Context, query fencing.VMQuery) ([]fencing.VM, error) {
	var found []fencing.VM
	input := &sdk.DescribeInstancesInput{MaxResults: aws.Int32(searchPageSize)}
	for range maxSearchPages {
		page, err := d.client.DescribeInstances(ctx, input)
		if err != nil {
			return nil, d.explainError("DescribeInstances", err)
		}
		for _, instance := range instancesIn(page) {
			if stateOf(&instance) != types.InstanceStateNameTerminated && matchesQuery(&instance, query) {
				found = append(found, d.describeVM(&instance))
			}
		}
		if aws.ToString(page.NextToken) == "" {
			return found, nil
		}
		input.NextToken = page.NextToken
	}
	return nil, fmt.Errorf("the search is incomplete. EC2 returned more than %d pages of instances. "+
		"Set `instance_id` manually", maxSearchPages)
}

func matchesQuery(instance *types.Instance, query fencing.VMQuery) bool {
	hostName := aws.ToString(instance.PrivateDnsName)
	shortName, _, _ := strings.Cut(hostName, ".")
	addresses, macs := addressesOf(instance)
	return hasCommonValue(query.Names, []string{tagOf(instance, "Name"), hostName, shortName}) ||
		hasCommonValue(query.Addresses, addresses) || hasCommonValue(query.MACs, macs)
}

// hasCommonValue ignores empty values, case, and the notation of IP addresses.
func hasCommonValue(wanted, actual []string) bool {
	return slices.ContainsFunc(wanted, func(value string) bool {
		if address, err := netip.ParseAddr(value); err == nil {
			value = address.String()
		}
		return value != "" && slices.ContainsFunc(actual, func(other string) bool {
			return strings.EqualFold(value, other)
		})
	})
}

// addressesOf returns the IP addresses and the MAC addresses of all network interfaces.
func addressesOf(instance *types.Instance) (addresses, macs []string) {
	add := func(list *[]string, value *string) {
		if text := aws.ToString(value); text != "" && !slices.Contains(*list, text) {
			*list = append(*list, text)
		}
	}
	add(&addresses, instance.PrivateIpAddress)
	add(&addresses, instance.PublicIpAddress)
	for _, networkInterface := range instance.NetworkInterfaces {
		add(&macs, networkInterface.MacAddress)
		for _, address := range networkInterface.PrivateIpAddresses {
			add(&addresses, address.PrivateIpAddress)
		}
		for _, address := range networkInterface.Ipv6Addresses {
			add(&addresses, address.Ipv6Address)
		}
	}
	return addresses, macs
}

func (d *Device) describeVM(instance *types.Instance) fencing.VM {
	id := aws.ToString(instance.InstanceId)
	state, _ := powerStateOf(instance)
	addresses, macs := addressesOf(instance)
	return fencing.VM{
		Name: cmp.Or(tagOf(instance, "Name"), id), Settings: map[string]string{"instance_id": id},
		Addresses: addresses, MACs: macs, State: state, Placement: placementOf(instance),
	}
}
