// Between the driver and its bridge to SimGrid. No file can include the headers of both MPI libraries.
#pragma once

/// The driver's main(), which every simulated rank calls.
int driver_main(int argc, char** argv);

/// Every rank must end the same phases. The last to do so prints "simulated NAME SECONDS MESSAGES BYTES COLLECTIVES".
/// The seconds are those since the last such line. Each count is the highest of any rank in this phase.
void end_phase(const char* name);

/// Ends the simulation with an error saying that the bridge lacks `what`.
[[noreturn]] void refuse(const char* what);
