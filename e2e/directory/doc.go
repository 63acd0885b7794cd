// Package directory tests LDAP logins against OpenLDAP's slapd, which scripts/clients.sh installs.
// The tests run only with the flag -slapd, as in make conformance.
package directory
