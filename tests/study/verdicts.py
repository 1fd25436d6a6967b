"""Reads a study's findings without depending on their wording."""


def words_of(study, metric=None):
    """Return the word of each pair of variants as {(variant, reference): word}, for the study's or another metric."""
    chosen = (each for each in study.contrasts if each.metric == (metric or study.metric))
    return {(pair.variant, pair.reference): each.word for each in chosen for pair in each.pairs}
