// Package closed defines logstore.ErrClosed for the packages that logstore imports.
package closed

import "errors"

// Err is logstore.ErrClosed.
var Err = errors.New("the store is closed")
