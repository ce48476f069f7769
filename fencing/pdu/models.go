package pdu

// models is the table of built-in models, which are defined in one file per vendor. Each entry
// names its source, a vendor MIB or a program that controls the device. If the sources disagree,
// the entry follows the vendor's MIB and notes the conflict. Entries that mention a recording were
// compared with the responses of a real device.
var models = concatModels(apcModels, atenModels, cyberPowerModels, eatonModels, hpeModels, ibmModels, raritanModels,
	serverTechnologyModels, trippLiteModels, vertivModels, otherVendorModels)

// concatModels joins the vendors' lists into one list of pointers to their entries.
func concatModels(vendors ...[]model) []*model {
	var list []*model
	for _, vendor := range vendors {
		for i := range vendor {
			list = append(list, &vendor[i])
		}
	}
	return list
}
