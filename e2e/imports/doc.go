// Package imports tests the imports that run beside their old broker, with real processes.
package imports
