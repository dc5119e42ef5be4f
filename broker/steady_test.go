package broker

import _ "github.com/millrace/millrace/internal/testing/steady" // no automatic demotions
