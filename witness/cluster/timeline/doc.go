// Package timeline turns what the witnesses recorded into something that people
// can read afterwards. It works on the state and its history alone: it
// asks nobody and stores nothing. Start reading at [Timeline].
package timeline
