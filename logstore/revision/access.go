package revision

// Further features of revision 12.
const (
	SealedBCC     = 12 // records hold the keys of BCC only in encrypted form
	UnnamedLevels = 12 // mqtt.other holds the publishes that may not create their own topic
)
