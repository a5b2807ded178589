// Package flood matches jobs with free slots. [Tables] hold the free slots that hubs report. A
// [Search] sends a job's adverts to hubs that are near each other and have enough free slots, or else
// to all hubs. A [Board] stores the adverts that a node has received. [Slots] records which job has
// each slot of a pilot.
//
// The flow:
//
//	pilot     hub        hubs and launchers
//	Free ──> Tables ──> Tables                       free slots of each hub, by class
//
//	primary   hub        pilot
//	Search.Next
//	Advert ──> ──> ──>   Slots.Offer                  free -> offered
//	   <────────────── Claim
//	Hold   ────────────> Slots.Hold                offered -> held
//	Grant  ────────────> Slots.Commit                 held -> committed
//
// An advert that asks for a number of slots goes to selected hubs, and from them to as many pilots
// as needed. A flooded advert goes to every pilot. It is stored there and sent to pilots
// that join later, so it is the job's place in each pilot's queue.
//
// Every reserved slot is eventually freed. An offer expires, a held claim has a lease, and a
// committed slot is freed when its worker exits. An older job can take the held claims of a younger
// one, but never committed slots (wound-wait; Rosenkrantz, Stearns and Lewis, 1978). Gangs that
// gather at the same time therefore cannot deadlock.
//
// Reports of free slots are not trusted. A hub or pilot that has fewer slots than it reports causes
// a bounded delay, and is then skipped.
//
// The package is pure. It does not know what a job does with its slots, nor
// how messages travel.
package flood
