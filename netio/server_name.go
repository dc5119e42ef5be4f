package netio

// ServerName returns the host name that the client has asked for in the TLS handshake (SNI), or "".
func (c *Conn) ServerName() string {
	if c.tls == nil {
		return ""
	}
	return c.tls.conn.ConnectionState().ServerName
}
