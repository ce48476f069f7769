package redfish

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/textutil"
)

// These constants limit the load that one reading of the hardware puts on a BMC.
const (
	hardwareRequestPause = 100 * time.Millisecond
	maxHardwareRequests  = 400
	// hardwareCallTimeout is longer than the timeout for fencing, because a BMC may have to query
	// the storage controller before it responds.
	hardwareCallTimeout = 20 * time.Second
)

// These constants limit the size of the result.
const (
	maxInlineParts = 32 // maxInlineParts limits the supplies and the groups within one resource.
	maxErrors      = 5
	maxLabelBytes  = 80
)

var _ fencing.HardwareReader = (*Device)(nil)

// ReadHardware reads the power supplies and the storage of the system over its own connection. A
// resource that cannot be read is reported in the result, and is not an error.
//
// Fencing needs the same BMC, so ReadHardware never creates a session. A BMC has few sessions, and
// some BMCs end the oldest session to create a new one. ReadHardware also stops at the first
// rejected login, because further attempts could lock the account.
func (d *Device) ReadHardware(ctx context.Context) (fencing.Hardware, error) {
	if d.config.Auth != AuthBasic {
		return fencing.Hardware{}, fmt.Errorf("%w: hardware monitoring is off because the fence device uses `auth: "+
			"session`. The BMC's few login sessions are reserved for fencing. To enable monitoring, set `auth: basic`",
			fencing.ErrPermanent)
	}
	config := d.config
	config.CallTimeout = max(config.CallTimeout, hardwareCallTimeout)
	reader, err := New(config)
	if err != nil {
		return fencing.Hardware{}, err
	}
	defer reader.transport.base.CloseIdleConnections()
	reader.transport.pause = hardwareRequestPause
	resource, model, err := reader.fetchRunningSystem(ctx)
	if err != nil {
		return fencing.Hardware{}, err
	}

	out := fencing.Hardware{Model: textutil.Truncate(model, maxLabelBytes)}
	w := &walker{device: reader}
	out.Supplies, out.PowerGroups = w.readPower(resource)
	out.PowerErrors = w.takeErrors()
	out.Controllers, out.Volumes, out.Drives = w.readStorage(resource)
	out.StorageErrors = w.takeErrors()
	if errors.Is(w.stopReason, fencing.ErrPermanent) {
		return fencing.Hardware{}, w.stopReason
	}
	if ctx.Err() != nil {
		return fencing.Hardware{}, context.Cause(ctx)
	}
	return out, nil
}

// fetchRunningSystem returns the system resource and the product name. It returns an error unless
// the system is the configured machine and is on. A BMC reports missing or wrong health values
// while its machine is off.
func (d *Device) fetchRunningSystem(ctx context.Context) (resource jsonObject, model string, err error) {
	if err := d.ensureConnected(ctx); err != nil {
		return nil, "", err
	}
	r, err := d.get(d.systemPath)
	if err == nil {
		err = d.statusError("reading "+d.systemPath, r)
	}
	if err != nil {
		return nil, "", err
	}
	sys, err := parseSystem(r.body)
	if err != nil {
		return nil, "", err
	}
	if err := d.verifyIdentity(sys); err != nil {
		return nil, "", err
	}
	if powerState(sys.power) != fencing.PowerOn {
		return nil, "", fmt.Errorf("the host is not powered on. Its BMC reports the power state %.20q", sys.power)
	}
	resource, err = parseObject(r.body)
	return resource, sys.productName(), err
}

// walker follows the links between Redfish resources. It records the resources that it cannot read,
// and returns nil for them. All getters of a nil jsonObject return zero values.
type walker struct {
	device   *Device
	requests int
	errors   []string
	// stopReason is set when the BMC must not get further requests.
	stopReason error
}

// addError records a reason why the result is incomplete.
func (w *walker) addError(text string) {
	text = textutil.TruncateDetail(text)
	if len(w.errors) < maxErrors && !slices.Contains(w.errors, text) {
		w.errors = append(w.errors, text)
	}
}

// takeErrors returns the errors that were recorded since its last call.
func (w *walker) takeErrors() []string {
	out := w.errors
	w.errors = nil
	return out
}

// fetch returns the resource at link. It returns nil without recording an error if link is empty.
func (w *walker) fetch(link string) jsonObject {
	if link == "" {
		return nil
	}
	if w.stopReason == nil && w.requests == maxHardwareRequests {
		w.stopReason = fmt.Errorf("the witness reads at most %d Redfish resources in one hardware check",
			maxHardwareRequests)
	}
	if w.stopReason != nil {
		w.addError(w.stopReason.Error())
		return nil
	}
	resource, err := w.sendRequest(link)
	if err != nil {
		w.addError(err.Error())
	}
	return resource
}

// sendRequest reads one resource. It sets stopReason if the BMC rejects the login, does not respond
// or is overloaded.
func (w *walker) sendRequest(link string) (jsonObject, error) {
	path, err := localPath(w.device.origin, link)
	if err != nil {
		return nil, err
	}
	w.requests++
	r, err := w.device.get(path)
	if err == nil && r.status == http.StatusUnauthorized {
		err = w.device.statusError("reading "+path, r)
	}
	if err != nil {
		w.stopReason = err
		return nil, err
	}
	if r.status != http.StatusOK {
		err := fmt.Errorf("the BMC returned HTTP %d for %s", r.status, path)
		if r.status == http.StatusTooManyRequests || r.status == http.StatusServiceUnavailable {
			w.stopReason = err
		}
		return nil, err
	}
	resource, err := parseObject(r.body)
	if err != nil || len(resource) == 0 || resource["error"] != nil {
		return nil, fmt.Errorf("the BMC returned no usable data for %s", path)
	}
	return resource, nil
}

// fetchAll returns the readable resources among links. It reads a repeated link only once.
func (w *walker) fetchAll(links []string) (resources []jsonObject) {
	seen := map[string]bool{}
	for _, link := range links {
		if seen[link] {
			continue
		}
		seen[link] = true
		if resource := w.fetch(link); resource != nil {
			resources = append(resources, resource)
		}
	}
	return resources
}

// fetchMembers returns the readable members of the collection at link, from all its pages.
func (w *walker) fetchMembers(link string) []jsonObject {
	var links []string
	for page := 0; link != ""; page++ {
		if page == maxPages {
			w.addError("the BMC returned more pages than Quorate reads for the list " + link)
			break
		}
		collection := w.fetch(link)
		links = append(links, collection.getLinks("Members")...)
		link = collection.getString("Members@odata.nextLink")
	}
	return w.fetchAll(links)
}

// inlineObjects returns the objects of an array within a resource, up to maxInlineParts.
func (w *walker) inlineObjects(resource jsonObject, name string) []jsonObject {
	objects := resource.getObjects(name)
	if len(objects) > maxInlineParts {
		w.addError(fmt.Sprintf("Quorate reads only the first %d components in the BMC's %s list",
			maxInlineParts, name))
		return objects[:maxInlineParts]
	}
	return objects
}

// getLink returns the target of a member that refers to another resource, or "".
func (o jsonObject) getLink(name string) string { return o.getObject(name).getString("@odata.id") }

// getLinks returns the targets of an array of references.
func (o jsonObject) getLinks(name string) (links []string) {
	for _, reference := range o.getObjects(name) {
		if link := reference.getString("@odata.id"); link != "" {
			links = append(links, link)
		}
	}
	return links
}

// getHPE returns the part of a resource that is specific to HPE. iLO 4 calls that part Hp.
func (o jsonObject) getHPE() jsonObject {
	if part := o.getObject("Oem").getObject("Hpe"); part != nil {
		return part
	}
	return o.getObject("Oem").getObject("Hp")
}

// parseHealth converts a Redfish Health value (DSP0268). Older iDRACs write "Ok" instead of "OK".
func parseHealth(text string) fencing.PartHealth {
	switch strings.ToLower(text) {
	case "ok":
		return fencing.PartOK
	case "warning":
		return fencing.PartWarning
	case "critical":
		return fencing.PartCritical
	}
	return fencing.PartUnknown
}

// newPart returns a part with the health in the Status of a resource. The state Absent overrides
// the health, because iLO reports Warning for every empty power supply bay.
func newPart(name string, resource jsonObject) fencing.Part {
	status := resource.getObject("Status")
	health, state := status.getString("Health"), status.getString("State")
	part := fencing.Part{Name: textutil.Truncate(name, maxLabelBytes), Health: parseHealth(health)}
	switch state {
	case "Absent":
		part.Health = fencing.PartAbsent
		return part
	case "UnavailableOffline":
		part.Health = fencing.PartCritical
	case "Degraded":
		part.Health = max(part.Health, fencing.PartWarning)
	}
	if parseHealth(health) != fencing.PartOK {
		addDetail(&part, health)
	}
	if state != "Enabled" {
		addDetail(&part, state)
	}
	return part
}

// addDetail appends text to the details of a part, unless text is empty.
func addDetail(part *fencing.Part, text string) {
	if text != "" {
		part.Details = textutil.Truncate(strings.TrimPrefix(part.Details+", "+text, ", "), 2*maxLabelBytes)
	}
}

// addProblem lowers the health of a part to at most the given health, and records the reason.
func addProblem(part *fencing.Part, health fencing.PartHealth, reason string) {
	part.Health = max(part.Health, health)
	addDetail(part, reason)
}
