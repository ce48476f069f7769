// Package notify delivers what an [alert.State] owes to receivers. It decides nothing: who is told of what is on the board.
//
// A [Courier] has a lane for each receiver, which words a message, hands it to the receiver's driver, here or on another
// witness, and records that it was taken. A message comes at least once: twice if a leader dies between sending and
// recording, and then with the same key. Start at [Courier.Run]. docs/guides/alerts.md is the page.
package notify
