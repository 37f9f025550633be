"""All mutations: deliberate bugs that the simulation must find."""

from tests.simulation.clean_up_mutations import CLEAN_UP_MUTATIONS
from tests.simulation.compaction_mutations import COMPACTION_MUTATIONS
from tests.simulation.counting_mutations import COUNTING_MUTATIONS
from tests.simulation.gaps_mutations import GAPS_MUTATIONS
from tests.simulation.journal_mutations import JOURNAL_MUTATIONS
from tests.simulation.projection_mutations import PROJECTION_MUTATIONS
from tests.simulation.relay_mutations import RELAY_MUTATIONS
from tests.simulation.transaction_mutations import TRANSACTION_MUTATIONS
from tests.simulation.unordered_mutations import UNORDERED_MUTATIONS

__all__ = ["MUTATIONS"]

MUTATIONS = (
    *CLEAN_UP_MUTATIONS,
    *COMPACTION_MUTATIONS,
    *COUNTING_MUTATIONS,
    *GAPS_MUTATIONS,
    *JOURNAL_MUTATIONS,
    *PROJECTION_MUTATIONS,
    *RELAY_MUTATIONS,
    *TRANSACTION_MUTATIONS,
    *UNORDERED_MUTATIONS,
)
