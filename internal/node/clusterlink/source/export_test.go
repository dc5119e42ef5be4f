package source

// The tests that start a broker are in source_test, because the broker imports this package.
var NoError, WantError = noError, wantError
